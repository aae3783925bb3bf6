// What must hold of a cluster at rest at the end of a run: the history is linearizable, the
// replicas agree with a reference, and no node holds buffers or has trimmed its log too far.
#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "tests/sim/checkers/hub_log.h"
#include "tests/sim/cluster/hosts.h"

namespace annulus::sim {

class FinalChecks {
 public:
  /// All arguments outlive it.
  FinalChecks(World& world, const ClusterPlan& plan, Hosts& hosts)
      : world_(world),
        plan_(plan),
        hosts_(hosts),
        machines_(hosts.machines()),
        hub_log_(plan.limits.kv, world.failure()) {}

  /// Sets the world's failure at the first violation.
  void run();
  void count(NamedCounts& counters) const { counters.insert(counted_.begin(), counted_.end()); }

 private:
  struct Reference {
    std::uint64_t hash = 0;
    std::uint64_t services_hash = 0;
    std::vector<std::uint32_t> sessions;  // open, after each value
  };
  const Reference& reference(consensus::PartitionMask partitions);
  void check_sessions();
  void check_linearizable();
  void check_with_events(const Replay& replay);
  void check_states();
  void check_replies_kept();
  void check_memory();
  void check_floor();

  World& world_;
  const ClusterPlan& plan_;
  Hosts& hosts_;
  Machines& machines_;
  std::map<consensus::PartitionMask, Reference> references_;
  HubLog hub_log_;  // It stays empty unless the plan has everything.
  NamedCounts counted_;
};

}  // namespace annulus::sim
