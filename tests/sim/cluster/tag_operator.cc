#include "tests/sim/cluster/tag_operator.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "services/kv/tag_rules.h"

namespace annulus::sim {
namespace {

constexpr Endpoint kTagOperatorEndpoint = endpoint_of(MachineKind::kClient, 100);

constexpr std::uint32_t kAttemptsAfterSplit = 8;
constexpr std::uint32_t kCommandsPerAttempt = 30;  // of each client

std::uint32_t operator_node(const Hosts& hosts) { return hosts.layout().nodes + 2; }

bool has_split(const Machines& machines) {
  return std::ranges::any_of(machines.learners, [](const LearnerMachine& machine) {
    return machine.replica->engine.state().engine.held.partitions != consensus::kAllPartitions;
  });
}

statemachine::ClientOptions tag_client_options(const ClusterPlan& plan, Rng& rng) {
  statemachine::ClientOptions options;
  options.cluster = kCluster;
  options.epoch = rng.next() | 1U;
  options.value_bytes_max = plan.value_bytes_max;
  options.batch_bytes = plan.value_bytes_max / 2;
  options.buffer_bytes = 16U << 20U;
  options.retransmit_after = 2 * kMillisecond;
  options.map = plan.make_map();
  return options;
}

/// The keys of Redis commands move all together, since scripts use some without declaring them.
std::vector<std::byte> draw_tag_rules(Rng& rng) {
  std::vector<statemachine::kv::TagRule> rules;
  for (const char* pattern : {"redis:*", "#*", "c1*", "c*_", "c*+", "c*", "*"}) {
    if (!rng.chance(rules.empty() ? 400'000 : 200'000)) continue;
    rules.push_back({pattern + std::to_string(rng.below(3)), {pattern}});
  }
  return statemachine::kv::TagRules::make(rules)->encode();
}

}  // namespace

TagOperator::TagOperator(World& world, const ClusterPlan& plan, Hosts& hosts)
    : world_(world),
      plan_(plan),
      hosts_(hosts),
      rng_(hosts.rng().fork()),
      transport_(hosts.attach(kTagOperatorEndpoint, 1'024)),
      changer_(tag_client_options(plan, rng_), hosts.machines().bootstrap(), *transport_) {
  world.add_stage(this, operator_node(hosts), transport_->index());
}

dataplane::PollResult TagOperator::poll(Nanos now, std::uint32_t budget) {
  if (attempts_left_ <= kAttemptsAfterSplit && now >= begin_at_ && !has_split(hosts_.machines())) {
    begin_at_ = now + kMillisecond;
  }
  const bool is_due = !is_changing_ && attempts_left_ != 0 && now >= begin_at_;
  if (std::exchange(is_dead_, false) || is_due) begin_change(now);
  const statemachine::TagRuleAction phase = changer_.phase();
  dataplane::PollResult result = changer_.poll(now, budget);
  if (const auto& ending = changer_.ending(); ending && std::exchange(is_changing_, false)) {
    on_ended(*ending);
    begin_at_ = now + rng_.between(1, 20) * kMillisecond;
    disturb(now);
  } else if (changer_.phase() != phase) {
    disturb(now);
  }
  if (!is_changing_ && attempts_left_ != 0) result.deadline = std::min(result.deadline, begin_at_);
  return result;
}

void TagOperator::begin_change(Nanos now) {
  std::uint16_t version = 0;
  for (const LearnerMachine& machine : hosts_.machines().learners) {
    version = std::max(version, machine.replica->engine.state().engine.tag_rules.version);
  }
  changer_.begin({.rules = {++version, draw_tag_rules(rng_)},
                  .id = rng_.next() | 1U,
                  .fence_timeout_ms = pick(rng_, {10U, 50U, 300U}),
                  .chunk_bytes = pick(rng_, {1'000U, 8'000U, 60'000U})},
                 now);
  is_changing_ = true;
  --attempts_left_;
  std::uint32_t node = hosts_.machines().node_ends();
  for (const ClientMachine& machine : hosts_.machines().clients) {
    for (std::uint32_t i = 0; i < kCommandsPerAttempt; ++i) machine.client->add_command();
    world_.wake(node++);
  }
}

void TagOperator::on_ended(const statemachine::TagRuleChanger::Ending& ending) {
  const std::string outcome =
      std::string("a change of the tag rules ends: ") + to_string(ending.status);
  world_.trace().note(world_.now(), outcome);
  if (ending.status == CommandStatus::kOk) {
    const bool was_fenced = changer_.phase() == statemachine::TagRuleAction::kCommit;
    ++counted_[was_fenced ? "tags.changed_in_groups" : "tags.changed_in_one_group"];
    counted_["tags.bytes_carried"] += ending.bytes;
  } else if (ending.status == CommandStatus::kRefused) {
    ++counted_["tags.refused"];
  } else if (ending.status == CommandStatus::kMalformed) {
    world_.failure().set("tag rules: " + outcome);
  }
}

void TagOperator::disturb(Nanos now) {
  const Machines& machines = hosts_.machines();
  const std::vector<std::uint32_t> returning = machines.returning_nodes();
  const Nanos at = now + rng_.between(0, 1'000) * kMicrosecond;
  const auto later = [&] { return at + rng_.between(100, 10'000) * kMicrosecond; };
  const std::uint64_t choice = rng_.below(100);
  if (attempts_left_ == 0 || hosts_.is_healed()) return;
  if (choice < 5 && is_changing_) {
    const Nanos end = now + rng_.between(1, 80) * kMillisecond;
    world_.plan({.kind = FaultKind::kPause, .start = now, .end = end, .a = operator_node(hosts_)});
    is_dead_ = rng_.coin();
    ++counted_["tags.tool_stopped"];
  } else if (choice < 15 && !returning.empty()) {
    const std::uint32_t node = returning[rng_.below(returning.size())];
    plan_fault(FaultKind::kCrash, at, node);
    plan_fault(FaultKind::kRestart, later(), node);
    ++counted_["tags.replica_crashes"];
  } else if (choice < 19 && plan_.durable) {
    plan_fault(FaultKind::kPowerCut, at, 0);
    for (std::uint32_t node = 0; node < machines.node_ends(); ++node) {
      plan_fault(FaultKind::kRestart, later(), node);
    }
    ++counted_["tags.power_cuts"];
  }
}

void TagOperator::plan_fault(FaultKind kind, Nanos at, std::uint32_t node) {
  world_.plan({.kind = kind, .start = at, .end = at, .a = node});
}

bool TagOperator::is_settled() const {
  const auto is_fenced = [](const LearnerMachine& machine) {
    return !machine.crashed && machine.replica->engine.state().engine.fence.is_up();
  };
  return attempts_left_ == 0 && !is_changing_ &&
         std::ranges::none_of(hosts_.machines().learners, is_fenced);
}

}  // namespace annulus::sim
