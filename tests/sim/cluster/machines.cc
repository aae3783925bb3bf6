#include "tests/sim/cluster/machines.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "consensus/test_level.h"

namespace annulus::sim {

using consensus::Configuration;
using consensus::PartitionMask;

namespace {

constexpr Endpoint kGroup{0xe0000001, 7'000};
constexpr std::uint16_t kAbsentReplica = 0x7fff;  // replies to nobody

consensus::Configuration configuration_of(const ClusterPlan& plan) {
  consensus::Configuration configuration;
  for (std::uint32_t i = 0; i < plan.acceptors; ++i) {
    configuration.acceptors.push_back({acceptor_id(i), endpoint_of(MachineKind::kAcceptor, i)});
  }
  for (std::uint32_t i = 0; i < plan.learners.size(); ++i) {
    configuration.learners.push_back(
        {learner_id(i), endpoint_of(MachineKind::kLearner, i), plan.first_held(i)});
  }
  configuration.group = kGroup;
  configuration.dissemination = plan.dissemination;
  return configuration;
}

/// The reference for a merged group is a replica that never drops either side.
void keep_together(std::span<std::byte> value, PartitionMask partitions) {
  constexpr std::size_t kBodyAt =
      sizeof(statemachine::BatchHeader) + sizeof(statemachine::CommandHeader);
  if (value.size() != kBodyAt + sizeof(statemachine::DivideState)) return;
  const auto& header =
      *reinterpret_cast<statemachine::CommandHeader*>(&value[sizeof(statemachine::BatchHeader)]);
  auto& body = *reinterpret_cast<statemachine::DivideState*>(&value[kBodyAt]);
  if (header.service != statemachine::kSystemService ||
      statemachine::SystemCommand{body.kind} != statemachine::SystemCommand::kDivide) {
    return;
  }
  body.merge = {};
  body.borders =
      static_cast<std::uint16_t>(body.borders & ~(raw(partitions) & raw(partitions) << 1));
}

}  // namespace

dataplane::PollResult DeliveryTap::poll(Nanos, std::uint32_t budget) {
  const Nanos now = world_.now();  // the node's own clock may be wrong
  std::uint32_t work = 0;
  for (; work < budget; ++work) {
    consensus::Delivery* delivery = from_.front();
    if (delivery == nullptr || (to_ != nullptr && to_->room() == 0)) break;
    if (delivery->kind == consensus::DeliveryKind::kLoadRoot) {
      checker_.on_root_delivered(learner_, delivery->instance);
    }
    if (delivery->kind == consensus::DeliveryKind::kDecided) {
      world_.trace().mix(TraceEvent::kDelivery, static_cast<std::uint64_t>(now),
                         (std::uint64_t{learner_} << 56) | raw(delivery->instance),
                         delivery->value.content_hash);
      checker_.on_delivery(now, learner_, *delivery);
      first_delivered_(delivery->value);
    }
    if (to_ != nullptr) CHECK(to_->push(std::move(*delivery)));
    from_.pop();
  }
  return {work, kNever};
}

LoneReplica::LoneReplica(const statemachine::EngineOptions& options, const ClusterPlan& plan,
                         PartitionMask partitions)
    : divided(plan.divided()), own(partitions), pool(4, plan.value_bytes_max) {
  statemachine::EngineOptions its = options;
  its.replies.replica = kAbsentReplica;
  its.session_idle = kSecond * 1'000'000;
  its.workers = 1;
  its.speculate = statemachine::Speculate::kNothing;
  its.audit_period = 0;
  its.support.newest = consensus::Versions::at_level(consensus::kTestLevel);
  state.partitions().assign({partitions});
  replica.emplace(its, plan, Replica::Rings{deliveries, replies, proposals, &state});
}

void LoneReplica::execute(consensus::Instance instance, const DeliveryChecker::Chosen& chosen) {
  if (divided && !intersects(chosen.value.mask, state.partitions().held().partitions)) return;
  dataplane::Slice bytes = pool.allocate();
  std::memcpy(bytes.mutable_data(), chosen.bytes.data(), chosen.bytes.size());
  bytes.truncate(static_cast<std::uint32_t>(chosen.bytes.size()));
  if (divided) keep_together({bytes.mutable_data(), bytes.size()}, own);
  CHECK(deliveries.push(
      {consensus::DeliveryKind::kDecided, instance, chosen.value, std::move(bytes), 0}));
  while (replica->engine.executed() < instance) {
    replica->engine.poll(0, 1);
    // Where each replica of a partition answers, this one does, too.
    while (replies.front() != nullptr) replies.pop();
  }
}

Machines::Machines(const ClusterPlan& plan)
    : plan_(plan), bootstrap_(configuration_of(plan)), members_(bootstrap_) {}

const Configuration& Machines::members() const {
  for (const AcceptorMachine& machine : acceptors) {
    if (machine.node == nullptr || machine.node->epoch() <= members_.epoch) continue;
    members_ = consensus::decode(machine.node->board().read(), bootstrap_);
  }
  return members_;
}

bool Machines::is_member(const Configuration& members, std::uint32_t acceptor) const {
  return std::any_of(members.acceptors.begin(), members.acceptors.end(), [&](const auto& each) {
    return each.endpoint == acceptors[acceptor].transport->endpoint();
  });
}

std::uint32_t Machines::newest_epoch() const {
  std::uint32_t epoch = 0;
  for (const AcceptorMachine& machine : acceptors) {
    if (machine.node != nullptr) epoch = std::max(epoch, machine.node->epoch());
  }
  return epoch;
}

std::vector<std::uint32_t> Machines::returning_nodes() const {
  // The last one of the same partitions stays.
  std::vector<std::uint32_t> nodes;
  for (auto at = plan_.learners.begin(); at != plan_.learners.end(); ++at) {
    if (std::find(at + 1, plan_.learners.end(), *at) == plan_.learners.end()) continue;
    nodes.push_back(acceptor_count() + static_cast<std::uint32_t>(at - plan_.learners.begin()));
  }
  return nodes;
}

consensus::PartitionMask Machines::last_held(std::size_t learner) const {
  const consensus::PartitionMask held = plan_.learners[learner];
  return members().merge.number == 0 ? held : plan_.merge().outcome_for(held);
}

bool Machines::is_left_behind(std::uint32_t learner) const {
  if (!learners[learner].node->learner().behind_log()) return false;
  const PartitionMask partitions = plan_.learners[learner];
  std::uint64_t left = raw(partitions);
  for (std::uint32_t i = 0; i < learners.size(); ++i) {
    if (i == learner || learners[i].crashed) continue;
    if (plan_.learners[i] == partitions) return false;
    const consensus::LearnerNode& node = *learners[i].node;
    if (learners[i].holds_state() && !node.learner().behind_log()) left &= ~raw(plan_.learners[i]);
  }
  return left == 0;
}

}  // namespace annulus::sim
