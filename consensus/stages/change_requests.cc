#include "consensus/stages/change_requests.h"

#include <algorithm>

namespace annulus::consensus {
namespace {

bool has_incarnation(const Configuration& members, std::uint64_t incarnation) {
  const auto is_it = [&](const auto& each) { return each.incarnation == incarnation; };
  return std::ranges::any_of(members.acceptors, is_it) ||
         std::ranges::any_of(members.learners, is_it);
}

}  // namespace

void ChangeRequests::forward(Ballot promised, Nanos now, Effects& effects) {
  if (pending_.empty()) return;
  const std::optional<Change> change = pending_.poll(members_, now);
  if (!change) return;
  if (coordinator_.term().active()) return on_change(*change, now, effects);
  const NodeId owner = coordinator_of(std::max(promised, coordinator_.term().highest_seen));
  const auto coordinator = members_.acceptor_index(owner);
  if (!coordinator || owner == port_.identity().node) return;
  effects.send_now(members_.acceptors[*coordinator].endpoint, MessageType::kChange,
                   to_wire(*change));
}

bool ChangeRequests::on_frame(const Received& in, Nanos now, Effects& effects) {
  if (in.type == MessageType::kChange) {
    on_change(from_wire(message<ChangeRequest>(in.frame)), now, effects);
  } else if (in.type == MessageType::kSupportAsk) {
    SupportPoll::answer(in, port_.identity().support.newest, effects);
  } else if (in.type == MessageType::kSupportAnswer) {
    support_poll_.on_answer(in);
  } else if (in.type == MessageType::kPreVoteAnswer) {
    const std::uint32_t question = message<PreVoteAnswer>(in.frame).question;
    if (!ReplacementPoll::is_own(question)) return false;
    replacement_poll_.on_answer(in.sender(), question, now);
  } else {
    return false;
  }
  return true;
}

bool ChangeRequests::on_join(const Received& in, std::uint32_t self, Nanos now, Effects& effects) {
  counters_[NodeCounter::kJoinsSeen].add();
  const auto& m = message<Join>(in.frame);
  if (m.config_epoch != members_.epoch || has_incarnation(members_, m.incarnation)) {
    ConfigurationNews::tell(in.from, members_, effects);
    return false;
  }
  const auto& acceptors = members_.acceptors;
  const auto before = std::ranges::find(acceptors, in.from, &Member::endpoint);
  if (m.kind != static_cast<std::uint8_t>(JoinKind::kAcceptor) || before == acceptors.end()) {
    joins_.note_candidate(in.from, m, now);
    return false;
  }
  joins_.note_lost(in.from, now);
  if (!coordinator_.term().active()) return true;
  const auto place = static_cast<std::uint32_t>(before - acceptors.begin());
  if (replacement_poll_.on_request(place, m.incarnation, self, now, effects)) {
    const Change change{.operation = m.incarnation,
                        .verb = ChangeVerb::kReplace,
                        .kind = JoinKind::kAcceptor,
                        .member = before->id,
                        .comes = {kNoNode, in.from, m.incarnation}};
    coordinator_.intake().change(change, now);
  }
  return true;
}

void ChangeRequests::on_change(Change change, Nanos now, Effects& effects) {
  if (!coordinator_.term().active()) return;  // The request is repeated to whoever coordinates.
  if (change.verb == ChangeVerb::kAdd || change.verb == ChangeVerb::kReplace) {
    const auto incarnation = joins_.candidate(change.comes.endpoint, change.kind, now);
    if (!incarnation) return;  // The node has not asked to be admitted yet.
    change.comes.incarnation = *incarnation;
  }
  const bool needs_support = change.verb == ChangeVerb::kUpgrade;
  if (needs_support && !support_poll_.all_support(change.versions, now, effects)) return;
  const ChangeVerdict verdict = coordinator_.intake().change(change, now);
  if (verdict != ChangeVerdict::kAllowed) counters_[NodeCounter::kChangesRefused].add();
}

bool ChangeRequests::has_majority_left(bool is_member, Nanos now) const {
  const Endpoint self = port_.transport().endpoint();
  const auto left = std::ranges::count_if(members_.acceptors, [&](const Member& each) {
    return (is_member || each.endpoint != self) && !joins_.is_lost(each.endpoint, now);
  });
  const bool is_another_lost = std::ranges::any_of(members_.acceptors, [&](const Member& each) {
    return each.endpoint != self && joins_.is_lost(each.endpoint, now);
  });
  // The nodes of a file, which stand in until the members are known, may be mere candidates.
  return left >= (members_.epoch == 0 && !is_another_lost ? 1 : members_.majority());
}

}  // namespace annulus::consensus
