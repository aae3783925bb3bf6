#include "consensus/membership/candidate.h"

#include <algorithm>
#include <utility>

#include "consensus/membership/membership.h"

namespace annulus::consensus {
namespace {

constexpr Nanos kAskInterval = 5 * kMillisecond;

PortIdentity without_id(PortIdentity identity) {
  identity.node = kNoNode;  // the members give it one
  return identity;
}

}  // namespace

ReplicaCandidate::ReplicaCandidate(const PortIdentity& identity,
                                   const Configuration& initial_members,
                                   std::vector<Endpoint> acceptors, const Endpoint& endpoint,
                                   std::uint64_t incarnation, dataplane::Transport& transport)
    : acceptors_(std::move(acceptors)),
      endpoint_(endpoint),
      incarnation_(incarnation),
      port_(transport, without_id(identity), configuration_, kConfigurationBytesMax) {
  adopt(initial_members);
}

void ReplicaCandidate::adopt(const Configuration& next) {
  configuration_ = next;
  for (const Member& each : next.acceptors) {
    if (std::ranges::count(acceptors_, each.endpoint) == 0) acceptors_.push_back(each.endpoint);
  }
}

Nanos ReplicaCandidate::poll(Nanos now) {
  for (std::span<Received> burst = port_.receive(now); !burst.empty(); burst = port_.receive(now)) {
    for (const Received& in : burst) {
      if (in.type != MessageType::kConfiguration) continue;
      const Configuration next = decode(in.frame.message, configuration_);
      if (next.epoch > configuration_.epoch) adopt(next);
    }
    Port::release(burst);
  }
  // It would take the place of a replica that works, and then stop.
  if (refusal()) return port_.finish_turn(now, {0, kNever}).deadline;
  if (now >= ask_at_) {
    ask_at_ = now + kAskInterval;
    const Join join{
        incarnation_, configuration_.epoch, static_cast<std::uint8_t>(JoinKind::kReplica), {}};
    for (const Endpoint& each : acceptors_) {
      if (effects_.room() == 0) port_.send(now, effects_);
      effects_.send_now(each, MessageType::kJoin, join);
    }
    port_.send(now, effects_);
  }
  return port_.finish_turn(now, {0, ask_at_}).deadline;
}

std::optional<std::string> ReplicaCandidate::refusal() const {
  if (configuration_.epoch == 1) return {};
  return port_.identity().support.refusal(configuration_.versions);
}

std::optional<std::uint32_t> ReplicaCandidate::admitted() const {
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    const LearnerMember& each = configuration_.learners[i];
    if (each.id != kNoNode && each.endpoint == endpoint_) return i;
  }
  return std::nullopt;
}

}  // namespace annulus::consensus
