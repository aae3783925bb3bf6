// One simulated cluster: the production stages of its acceptors, replicas and clients, joined by
// the simulated network. It puts together the hosts, the operator, the faults and the final checks,
// and tells a run when the cluster has come to rest.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "node/simulation/world/world.h"
#include "tests/sim/checkers/final_checks.h"
#include "tests/sim/cluster/cluster_plan.h"
#include "tests/sim/cluster/gateways.h"
#include "tests/sim/cluster/hosts.h"
#include "tests/sim/cluster/operator.h"
#include "tests/sim/cluster/tag_operator.h"
#include "tests/sim/faults/fault_injector.h"

namespace annulus::sim {

class Cluster {
 public:
  Cluster(World& world, const ClusterPlan& plan, const LoadPlan& load, Rng rng);

  /// Carries out a fault that the world does not handle itself.
  void on_fault(const Fault& fault) { faults_.on_fault(fault); }
  /// Ends all faults. Nodes that are down and have their state on disk start again.
  void restart_all();
  /// Each client submits at most this many more commands.
  void end_load_after(std::uint32_t commands);
  /// Whether all clients have their replies.
  bool clients_done() const;
  /// Whether all learners have delivered the same values, and no change is under way.
  bool caught_up() const;
  bool tag_changes_done() const { return tag_operator_ == nullptr || tag_operator_->is_settled(); }
  /// Whether a link still holds relayed frames, and with them their receive buffers.
  bool relays_pending() const;
  /// Runs the final checks. The cluster must be at rest.
  void check_end() { checks_.run(); }
  /// Adds the counts that are not in the registry.
  void count(NamedCounts& counters) const;
  /// Describes the progress of every node, for the report of a liveness failure.
  std::string describe_unfinished() const;

  Hosts& hosts() { return hosts_; }
  const Machines& machines() const { return machines_; }

 private:
  World& world_;
  const ClusterPlan plan_;
  Hosts hosts_;
  Machines& machines_;
  Operator operator_;
  FaultInjector faults_;
  FinalChecks checks_;
  std::unique_ptr<TagOperator> tag_operator_;  // It is null unless the tag rules change.
  std::unique_ptr<Gateways> gateways_;         // It is null unless the plan has them.
};

}  // namespace annulus::sim
