// An operator who changes the tag rules again and again, with the client of `cluster tags`. At any
// step of a change that client may stall or die, a replica may crash, or the power may fail.
#pragma once

#include <cstdint>
#include <memory>

#include "statemachine/client/tag_rule_changer.h"
#include "tests/sim/cluster/hosts.h"

namespace annulus::sim {

class TagOperator final : public dataplane::Stage {
 public:
  /// It adds itself to the world. The arguments outlive it.
  TagOperator(World& world, const ClusterPlan& plan, Hosts& hosts);

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "tag operator"; }

  /// Whether it has made all its attempts, and no replica is fenced.
  bool is_settled() const;
  void count(NamedCounts& counters) const { counters.insert(counted_.begin(), counted_.end()); }

 private:
  void begin_change(Nanos now);
  void on_ended(const statemachine::TagRuleChanger::Ending& ending);
  void disturb(Nanos now);
  void plan_fault(FaultKind kind, Nanos at, std::uint32_t node);

  World& world_;
  const ClusterPlan& plan_;
  Hosts& hosts_;
  Rng rng_;
  std::unique_ptr<NodeTransport> transport_;
  statemachine::TagRuleChanger changer_;
  std::uint32_t attempts_left_ = 10;
  bool is_changing_ = false;
  bool is_dead_ = false;
  Nanos begin_at_ = 0;
  NamedCounts counted_;
};

}  // namespace annulus::sim
