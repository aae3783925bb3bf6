// DPDK's environment layer: started once a process, its log captured so that errors can quote it.
#pragma once

#include <functional>
#include <mutex>
#include <string>

#include "dataplane/cpus.h"
#include "dataplane/dpdk/dpdk.h"
#include "dataplane/result.h"

namespace annulus::dataplane {

/// Starts the EAL with `memory_mib` for everything, or does nothing if it runs already. Keeps the
/// caller's CPU affinity, within which DPDK's own threads stay. The EAL runs until the process
/// exits.
Status start_eal(const EalConfig& config, std::uint32_t memory_mib);

/// Chooses the CPU of DPDK's main thread, on whose NUMA node DPDK allocates its shared data and
/// bonds. That is the node of the first port if it has enough hugepages, and otherwise the one that
/// has the most. It is the first such CPU of `cpus`. `sys` is /sys.
Result<std::uint32_t> choose_main_cpu(const EalConfig& config, std::uint32_t memory_mib,
                                      const CpuList& cpus, const std::string& sys);

/// The arguments that start_eal() gives to DPDK. `sys` is /sys.
std::vector<std::string> eal_arguments(const EalConfig& config, std::uint32_t memory_mib,
                                       std::uint32_t main_cpu, const std::string& sys);

/// Like register_dpdk_thread(), but what drivers allocate on the calling thread then lies on the
/// NUMA node of DPDK's main thread, wherever the caller runs.
void register_control_thread();

/// Serializes calls to DPDK's control plane, which is not thread-safe, and keeps the EAL from being
/// shut down meanwhile. Never taken on a polling core, except at start-up.
class ControlLock {
 public:
  ControlLock();
  /// False once the exiting process has shut the EAL down; DPDK must not be called then.
  bool eal_running() const;

 private:
  std::unique_lock<std::mutex> lock_;
};

/// Runs `work` on DPDK's interrupt thread, where it cannot overlap a driver's event handlers, and
/// waits for it.
void run_on_interrupt_thread(const std::function<void()>& work);

/// While one exists, DPDK's log is kept instead of printed, and text() is what it said. Otherwise
/// warnings and errors go to stderr.
class EalLog {
 public:
  EalLog();
  ~EalLog();
  EalLog(const EalLog&) = delete;
  EalLog& operator=(const EalLog&) = delete;
  std::string text() const;
  /// " (DPDK: ...)" for an error message: the first warnings and errors, which name the cause, or
  /// the last lines if there were none. Empty when DPDK said nothing.
  std::string quoted() const;
};

}  // namespace annulus::dataplane
