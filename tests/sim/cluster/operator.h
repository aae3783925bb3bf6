// The operator of a simulated cluster. It adds and removes members, one at a time, and moves and
// merges partitions as the plan says, whatever fails meanwhile.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>

#include "dataplane/stage.h"
#include "tests/sim/cluster/hosts.h"

namespace annulus::sim {

class Operator final : public dataplane::Stage {
 public:
  /// Adds itself to the world if the plan gives it work. All arguments outlive it.
  Operator(World& world, const ClusterPlan& plan, Hosts& hosts);

  /// Queues the change of members that the fault stands for.
  void request(const Fault& fault) { wanted_changes_.push_back(fault); }
  /// Whether no change is pending and the replicas hold the partitions that the plan gives them.
  bool is_settled() const { return !changing_ && partitions_settled(); }
  /// Whether a healthy majority remains without this acceptor, before and after a pending change.
  bool has_majority_without(std::uint32_t acceptor) const;
  /// Whether another replica can give this one its state back.
  bool is_replaceable(std::size_t learner) const;
  void count(NamedCounts& counters) const { counters.insert(counted_.begin(), counted_.end()); }

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "operator"; }

 private:
  bool is_being_added(const AcceptorMachine& machine) const;
  std::size_t healthy_members(const consensus::Configuration& members, std::uint32_t without) const;
  bool can_spare(const consensus::Configuration& members, consensus::NodeId acceptor) const;
  std::optional<consensus::Change> wanted_change(const Fault& fault,
                                                 const consensus::Configuration& members);
  bool is_change_impossible(const consensus::Configuration& members) const;
  void change_members(Nanos now);
  void finish_change(const consensus::Configuration& members);
  void stop_removed(const consensus::Configuration& members);
  bool loses_replies_first(Nanos at, Nanos& ask_at, Nanos now);
  void move_partition(Nanos now);
  void merge_groups(Nanos now);
  bool partitions_settled() const;

  World& world_;
  const ClusterPlan& plan_;
  Hosts& hosts_;
  Machines& machines_;
  Rng rng_{0};
  Nanos next_ = 0;
  std::deque<Fault> wanted_changes_;
  std::optional<consensus::Change> changing_;  // requested, and not yet known to be made
  std::uint64_t comes_incarnation_ = 0;        // of the acceptor to add, at the time of the request
  Nanos ask_at_ = 0;
  Nanos ask_move_at_ = 0;
  Nanos ask_merge_at_ = 0;
  NamedCounts counted_;
};

}  // namespace annulus::sim
