#include "consensus/verification/copy_check.h"

#include <algorithm>
#include <compare>

#include "consensus/wire/index_report.h"
#include "consensus/wire/read_messages.h"

namespace annulus::consensus {
namespace {

/// The question of an IndexAsk names the target that the member had stored when it was asked, or
/// kNoBallot. No question may be 0.
std::uint64_t question_after(Ballot stored) { return raw(stored) + 1; }

}  // namespace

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
  if (question_ == 0 || verdict() == Verdict::kPromises) return;
  follow_members();
  Peer& peer = peers_[*sender];
  if (in.type == MessageType::kIndexAnswer) on_index(peer, in);
  if (in.type != MessageType::kHistoryAnswer) return;
  const auto& answer = message<HistoryAnswer>(in.frame);
  if (answer.asked_below == (question_ | kCopyQuestionBit)) return on_description(peer, in, now);
  const bool holds_target = target_.ballot != kNoBallot && answer.complete != 0 &&
                            answer.asked_below == raw(target_.below) &&
                            answer.below >= raw(target_.below);
  // Without a durable promise, a crash would let an older proposal replace the values.
  if (!holds_target || peer.holds_target || peer.promised != target_.ballot) return;
  peer.holds_target = true;
  // The member may have answered the Phase 1 of a higher ballot before it stored the values, so
  // only a promise that it names from now on counts.
  peer.promised = kNoBallot;
}

void CopyCheck::on_description(Peer& peer, const Received& in, Nanos now) {
  const auto& head = message<HistoryAnswer>(in.frame);
  // A member that has been silent may have started again.
  const bool was_silent = now >= peer.recent_until;
  if (was_silent) peer.copy_from = kNever;
  peer.recent_until = now + kForgetAfter;
  peer.log.length = {Instance{head.accepted_below.get()}, Instance{head.below.get()}};
  peer.is_starting = head.starting != 0;
  peer.tells_age = in.frame.message.size() == sizeof(CopyAnswer);
  const bool is_copy = peer.tells_age && message<CopyAnswer>(in.frame).is_copy != 0;
  // It may have started from an old copy as well. Only a later target covers what that one lacks.
  if (was_silent || (is_copy && peer.copy_from == kNever)) {
    target_ = {};
    for (Peer& each : peers_) each.holds_target = false;
  }
  if (!peer.tells_age) {
    const bool may_be_copy = peer.is_starting && head.complete == 0;
    peer.copy_from = may_be_copy ? std::min(peer.copy_from, now + kTakenForCopyAfter) : kNever;
    return;
  }
  const auto& answer = message<CopyAnswer>(in.frame);
  peer.copy_from = is_copy ? now : kNever;
  peer.log.age = {Ballot{answer.promised.get()}, Instance{answer.voted_below.get()}};
  highest_promise_ = std::max(highest_promise_, peer.log.age.promised);
}

void CopyCheck::on_index(Peer& peer, const Received& in) {
  const auto& answer = message<IndexAnswer>(in.frame);
  if (answer.epoch != question_) return;
  const Ballot promised{answer.promised.get()};
  if (!peer.holds_target || answer.question == question_after(target_.ballot)) {
    peer.promised = std::max(peer.promised, promised);
  }
  highest_promise_ = std::max(highest_promise_, promised);
  if (answer.index == raw(kNoIndex) || promised <= target_.ballot) return;
  // The index covers the values that Phase 1 has recovered, even before they are proposed again.
  target_ = {promised, Instance{std::max(answer.accepted_below.get(), answer.index.get())}};
  for (Peer& each : peers_) each.holds_target = false;
}

int CopyCheck::count_preferred(std::uint32_t self, const Log& own, Nanos now) const {
  const bool ranks_by_length = std::ranges::any_of(
      peers_, [now](const Peer& peer) { return now >= peer.copy_from && !peer.tells_age; });
  int preferred = 0;
  for (std::uint32_t i = 0; i < members_.acceptors.size(); ++i) {
    if (i == self) continue;
    const Peer& peer = peers_[i];
    const auto order = ranks_by_length ? peer.log.length <=> own.length : peer.log.age <=> own.age;
    const bool is_newer = std::is_gt(order) || (std::is_eq(order) && i < self);
    preferred += now < peer.copy_from || is_newer ? 1 : 0;
  }
  return preferred;
}

CopyCheck::Verdict CopyCheck::judge(std::uint32_t self, const Log& own, Nanos now) {
  bool have_all_answered = true;
  bool may_hide_ballot = false;
  int holders = 0;
  for (std::uint32_t i = 0; i < members_.acceptors.size(); ++i) {
    if (i == self) continue;
    const Peer& peer = peers_[i];
    if (now >= peer.recent_until) {
      have_all_answered = false;
      continue;
    }
    holders += peer.holds_target && peer.promised == target_.ballot ? 1 : 0;
    // A member that is starting answers no IndexAsk. Release 0.8 names its promise in no other way,
    // so an original of it is awaited.
    may_hide_ballot |= peer.is_starting
                           ? !peer.tells_age && now < peer.copy_from
                           : peer.promised == kNoBallot || peer.promised > target_.ballot;
  }
  if (have_all_answered && count_preferred(self, own, now) < members_.majority()) {
    return Verdict::kPromises;
  }
  if (holders < members_.majority()) {
    majority_since_ = kNever;
    return Verdict::kWaits;
  }
  if (have_all_answered && !may_hide_ballot) return Verdict::kPromises;
  majority_since_ = std::min(majority_since_, now);
  return now - majority_since_ >= kJoinAfter ? Verdict::kJoin : Verdict::kWaits;
}

void CopyCheck::tick(NodeId self, const Log& own, Nanos now, Effects& effects) {
  const auto place = members_.acceptor_index(self);
  CHECK(waits() && place.has_value());
  follow_members();
  if (verdict() != Verdict::kPromises) {
    verdict_.store(judge(*place, own, now), std::memory_order_relaxed);
  }
  if (now < ask_at_) return;
  ask_at_ = now + kAskEvery;
  // The copy repeats the epochs of earlier starts, so the time tells their answers from its own.
  if (question_ == 0) question_ = static_cast<std::uint64_t>(now) | 1U;
  for (std::uint32_t i = 0; i < members_.acceptors.size(); ++i) {
    if (i == *place) continue;
    const Member& each = members_.acceptors[i];
    const Ballot stored = peers_[i].holds_target ? target_.ballot : kNoBallot;
    effects.send_now(each.endpoint, MessageType::kIndexAsk,
                     IndexAsk{question_, question_after(stored)});
    effects.send_now(each.endpoint, MessageType::kHistoryAsk,
                     HistoryAsk{question_ | kCopyQuestionBit, {}});
    if (target_.ballot == kNoBallot || peers_[i].promised != target_.ballot) continue;
    effects.send_now(each.endpoint, MessageType::kHistoryAsk, HistoryAsk{raw(target_.below), {}});
  }
}

void CopyCheck::on_promise_durable() {
  CHECK(verdict() == Verdict::kPromises);
  verdict_.store(Verdict::kVotes, std::memory_order_relaxed);
}

}  // namespace annulus::consensus
