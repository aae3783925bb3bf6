// DPDK's environment layer: started once a process, its log captured so that errors can quote it.
#pragma once

#include <functional>
#include <mutex>
#include <string>

#include "dataplane/dpdk/dpdk.h"
#include "dataplane/result.h"

namespace annulus::dataplane {

/// Starts the EAL with `memory_mib` for everything, or does nothing if it runs already. Keeps the
/// caller's CPU affinity. The EAL runs until the process exits.
Status start_eal(const EalConfig& config, std::uint32_t memory_mib);

/// The arguments that start_eal() gives to DPDK. `sys` is /sys.
std::vector<std::string> eal_arguments(const EalConfig& config, std::uint32_t memory_mib,
                                       const std::string& sys);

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
