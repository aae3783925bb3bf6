#include "consensus/stages/acceptor_seat.h"

#include <algorithm>

namespace annulus::consensus {

AcceptorSeat::AcceptorSeat(const Configuration& configuration, Port& port,
                           std::uint64_t incarnation, dataplane::Counters<NodeCounter>& counters)
    : configuration_(configuration), port_(port), counters_(counters), incarnation_(incarnation) {
  const auto& members = configuration_.acceptors;
  const auto own = std::ranges::find_if(members, [&](const Member& each) {
    return incarnation_ != 0 ? each.incarnation == incarnation_ : each.id == port.identity().node;
  });
  if (own != members.end()) self_ = static_cast<std::uint32_t>(own - members.begin());
}

void AcceptorSeat::resume(const Acceptor& acceptor) {
  if (self_ != kAcceptorsMax) return port_.set_node(configuration_.acceptors[self_].id);
  // An acceptor that has promised or accepted was a member once, and never becomes one again.
  const bool was_member =
      acceptor.promised() != kNoBallot || acceptor.window().accepted_below() != kFirstInstance;
  set_standing(incarnation_ != 0 && !was_member ? Standing::kJoining : Standing::kRemoved);
  port_.set_node(kNoNode);
}

bool AcceptorSeat::take_if_admitted(Nanos now) {
  CHECK(standing() == Standing::kJoining && incarnation_ != 0);
  const auto& members = configuration_.acceptors;
  const auto own = std::ranges::find(members, incarnation_, &Member::incarnation);
  if (own == members.end()) {
    join_at_ = now;  // It asks again at once, now that it knows whom to ask.
    return false;
  }
  self_ = static_cast<std::uint32_t>(own - members.begin());
  port_.set_node(own->id);
  joins_in_vain_.store(false, std::memory_order_relaxed);
  set_standing(Standing::kMember);
  return true;
}

void AcceptorSeat::on_configuration() {
  CHECK(is_member());
  const auto index = configuration_.acceptor_index(port_.identity().node);
  self_ = index.value_or(kAcceptorsMax);
  set_standing(index ? Standing::kMember : Standing::kRemoved);
}

Nanos AcceptorSeat::ask_to_join(const ChangeRequests& requests, Nanos now, Effects& effects) {
  if (standing() != Standing::kJoining) return kNever;
  if (now < join_at_) return join_at_;
  join_at_ = now + JoinRequests::kInterval;
  counters_[NodeCounter::kJoinsAsked].add();
  const Join join{
      incarnation_, configuration_.epoch, static_cast<std::uint8_t>(JoinKind::kAcceptor), {}};
  for (const Member& each : configuration_.acceptors) {
    effects.send_now(each.endpoint, MessageType::kJoin, join);
  }
  joins_in_vain_.store(!requests.has_majority_left(false, now), std::memory_order_relaxed);
  return join_at_;
}

void AcceptorSeat::judge_majority(const ChangeRequests& requests, Nanos now) {
  CHECK(is_member());
  set_standing(requests.has_majority_left(true, now) ? Standing::kMember : Standing::kMajorityLost);
}

}  // namespace annulus::consensus
