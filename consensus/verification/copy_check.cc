#include "consensus/verification/copy_check.h"

#include <algorithm>

#include "consensus/wire/index_report.h"
#include "consensus/wire/read_messages.h"

namespace annulus::consensus {

void CopyCheck::follow_members() {
  if (epoch_ == members_.epoch) return;
  epoch_ = members_.epoch;
  peers_ = {};
  target_ = {};
  majority_since_ = kNever;
}

void CopyCheck::on_answer(const Received& in, Nanos now) {
  const auto sender = members_.acceptor_index(in.sender());
  if (!sender || in.frame.header->config_epoch != members_.epoch) return;
  follow_members();
  Peer& peer = peers_[*sender];
  if (in.type == MessageType::kIndexAnswer) on_index(peer, in);
  if (in.type == MessageType::kHistoryAnswer) {
    on_history(peer, message<HistoryAnswer>(in.frame), now);
  }
}

void CopyCheck::on_history(Peer& peer, const HistoryAnswer& answer, Nanos now) {
  peer.recent_until = now + kForgetAfter;
  peer.length = {Instance{answer.accepted_below.get()}, Instance{answer.below.get()}};
  peer.is_starting = answer.starting != 0;
  peer.is_copy = peer.is_starting && answer.complete == 0;
  peer.holds_target |= target_.ballot != kNoBallot && answer.complete != 0 &&
                       answer.asked_below == raw(target_.below) &&
                       peer.length.chosen_below >= target_.below;
}

void CopyCheck::on_index(Peer& peer, const Received& in) {
  const auto& answer = message<IndexAnswer>(in.frame);
  if (answer.question != question_) return;
  const Ballot promised{answer.promised.get()};
  peer.promised = std::max(peer.promised, promised);
  if (answer.index == raw(kNoIndex) || promised <= target_.ballot) return;
  target_ = {promised, Instance{answer.accepted_below.get()}};
  for (Peer& each : peers_) each.holds_target = false;
}

CopyCheck::Verdict CopyCheck::judge(std::uint32_t self, const Length& own, Nanos now) {
  bool have_all_answered = true;
  bool may_hide_ballot = false;
  int holders = 0;
  int preferred = 0;  // have their original logs, or longer copies
  for (std::uint32_t i = 0; i < members_.acceptors.size(); ++i) {
    if (i == self) continue;
    const Peer& peer = peers_[i];
    if (now >= peer.recent_until) {
      have_all_answered = false;
      continue;
    }
    holders += peer.holds_target && peer.promised == target_.ballot ? 1 : 0;
    preferred += !peer.is_copy || peer.length > own || (peer.length == own && i < self) ? 1 : 0;
    // A member that is starting has given up whatever Phase 1 it had begun.
    may_hide_ballot |=
        !peer.is_starting && (peer.promised == kNoBallot || peer.promised > target_.ballot);
  }
  if (have_all_answered && preferred < members_.majority()) return Verdict::kVotes;
  if (holders < members_.majority()) {
    majority_since_ = kNever;
    return Verdict::kWaits;
  }
  if (have_all_answered && !may_hide_ballot) return Verdict::kVotes;
  majority_since_ = std::min(majority_since_, now);
  return now - majority_since_ >= kJoinAfter ? Verdict::kJoin : Verdict::kWaits;
}

void CopyCheck::tick(NodeId self, const Length& own, Nanos now, Effects& effects) {
  const auto place = members_.acceptor_index(self);
  CHECK(waits() && place.has_value());
  follow_members();
  verdict_.store(judge(*place, own, now), std::memory_order_relaxed);
  if (!waits() || now < ask_at_) return;
  ask_at_ = now + kAskEvery;
  // The copy repeats the epochs of earlier starts, so the time tells their answers from its own.
  if (question_ == 0) question_ = static_cast<std::uint64_t>(now) | 1U;
  for (const Member& each : members_.acceptors) {
    if (each.id == self) continue;
    effects.send_now(each.endpoint, MessageType::kIndexAsk, IndexAsk{question_, question_});
    // Until there is a target, the answers to the node's HistoryCheck are enough.
    if (target_.ballot == kNoBallot) continue;
    effects.send_now(each.endpoint, MessageType::kHistoryAsk, HistoryAsk{raw(target_.below), {}});
  }
}

}  // namespace annulus::consensus
