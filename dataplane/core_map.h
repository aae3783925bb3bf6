// Which stage runs on which CPU: the [cores] table of a config and this machine give a plan, one
// thread a CPU. Start-up only; the plan is printed when a node starts and by `annulus config show`.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "dataplane/core_loop.h"
#include "dataplane/cpus.h"
#include "dataplane/result.h"

namespace annulus::dataplane {

/// The machine as a process finds it, and how many processes of a cluster share it.
struct Host {
  std::vector<std::uint32_t> online;    // every CPU there is
  std::vector<std::uint32_t> cpus;      // those this process may use, the best ones first
  std::vector<std::uint32_t> isolated;  // kept from the scheduler (isolcpus)
  std::uint32_t processes = 1;          // nodes of the cluster that run here, each a process
  std::uint32_t process = 0;            // which of them this is
  bool wakes = false;           // all that nodes wait for wakes them; the same for all of them
  double quota = 0;             // CPUs' worth of time that this process is granted; 0: no limit
  std::uint32_t best_cpus = 0;  // how many of `cpus` are near the device, and share no core
  CpuList near = {};            // those of `cpus` on the device's NUMA node, in the same order
  NumaNodes numa_nodes = {};
};
/// Reads affinity mask, topology and the control groups' quota. The best CPUs are those on the NUMA
/// node of `device`, which is a directory in sysfs, apart from the lowest CPU, which serves most
/// interrupts. Isolated ones come first, and those that share a physical core with an earlier one
/// come last.
Host this_host(const std::string& device = "");

/// The NUMA node on which a process should have its memory: the one that its stages cannot leave,
/// or else that of its device. A machine with a single node has none.
std::optional<std::uint32_t> home_numa_node(const NumaNodes& nodes, const CpuList& of_stages,
                                            const CpuList& of_device);

/// "worker2" -> "worker".
std::string role_of(const std::string& stage);

/// A stage that wants a CPU.
struct Placement {
  std::string node;          // "replica1"
  std::string stage;         // "worker"; further ones of the node are "worker2" and so on
  std::uint32_t weight = 1;  // expected work, relative to the others
};

/// The [cores] table.
struct CoreMap {
  /// Role -> CPUs, in the order to be used. A role is a stage's name without its number, or the
  /// same after "node.", which wins. Stages of one role take the list's CPUs in turn. Stages
  /// without an entry are placed automatically, on CPUs that no entry names if there are such.
  std::map<std::string, std::vector<std::uint32_t>> roles;
  /// For every core; unset: chosen from the plan.
  std::optional<IdlePolicy> idle;
};

struct CorePlan {
  struct Core {
    std::uint32_t cpu = 0;
    IdlePolicy idle = IdlePolicy::kYield;
    std::vector<std::uint32_t> placements;  // indices into what was planned, in polling order
    bool stays = false;    // its thread never leaves the CPU; otherwise it only starts there
    CpuList allowed = {};  // where its thread may run
  };
  std::vector<Core> cores;  // ascending by CPU; none is empty
  CpuList spare_cpus = {};  // for all other threads; no stage polls there, if the machine has room
  std::optional<std::uint32_t> memory_node = {};  // see home_numa_node()
};

/// Explicit entries first, the rest spread by weight over this process's share of the machine,
/// which leaves one CPU of several to everything else, and on no more CPUs than the quota pays for.
/// They keep to the device's NUMA node while that has a CPU that no entry names.
/// A core stays on its CPU if the map names that or it is isolated; others the kernel may move to
/// where there is room on that node. A core spins if its CPU is isolated, or if the map names it
/// and CPUs are left over for everything else on this host. It sleeps if polling would use up the
/// quota; or if processes of the cluster must share CPUs, the one core has all stages of its
/// process and what arrives wakes it. Otherwise it yields. Fails when an entry names a CPU that
/// does not exist or may not be used.
Result<CorePlan> plan_cores(const CoreMap& map, std::span<const Placement> placements,
                            const Host& host);

/// One line a core: "cpu 2  spin   replica1.worker replica2.worker".
std::string to_string(const CorePlan& plan, std::span<const Placement> placements);

}  // namespace annulus::dataplane
