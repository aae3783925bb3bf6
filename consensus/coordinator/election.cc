#include "consensus/coordinator/election.h"

#include <algorithm>

#include "consensus/wire/lease_messages.h"
#include "dataplane/counter_names.h"

namespace annulus::consensus {
namespace {

/// How long Phase 1 may take, and how long a node that starts waits to hear of a coordinator.
constexpr Nanos kPhase1Time = 10 * kMillisecond;
/// So many in a row are given that: two that meet say nothing of how long one takes.
constexpr std::uint32_t kAttemptsQuick = 2;
constexpr std::uint32_t kPhase1DoublingsMax = 6;
constexpr Nanos kSlackMin = kMillisecond;
constexpr Nanos kSlackMax = 500 * kMillisecond;
/// However slow the disks are, a candidate must appear before proxies count as cut off.
constexpr Nanos kLateForFlushMax = 100 * kMillisecond;
/// Before anything was measured.
constexpr Nanos kLatenessFirst = 5 * kMillisecond;
/// Before any takeover was measured; its clients find the new coordinator meanwhile.
constexpr Nanos kTakeoverFirst = 10 * kMillisecond;
constexpr Nanos kTakeoverMin = 250 * kMicrosecond;
/// The slack is at most so many takeovers. What coordinators taken for dead by mistake cost is then
/// at most a quarter of the silences that led to it.
constexpr Nanos kTakeoversWaited = 4;
/// Who is believed by nobody asks at least so often, unless its turn alone is longer: those who did
/// not answer may be back.
constexpr Nanos kAskAgainMax = kSecond;
/// A coordinator is named for so long after its last word.
constexpr Nanos kNamedFor = 500 * kMillisecond;
/// A node that leads looks up this often, only to keep its idea of the time.
constexpr Nanos kLeadingStep = 10 * kMillisecond;

}  // namespace

Election::Election(const Configuration& configuration, std::uint32_t self, Ballot promised)
    : configuration_(configuration),
      self_(self),
      ballot_(promised),
      within_(kPhase1Time),
      lateness_(kLatenessFirst, kSlackMax),
      takeover_(kTakeoverFirst) {}

Nanos Election::slack() const {
  const Nanos most = std::clamp(kTakeoversWaited * takeover_, kSlackMin, kSlackMax);
  return std::clamp(2 * lateness_.get(), kSlackMin, most);
}

Nanos Election::missed_from() const {
  const Nanos for_flush = std::min(promise_time_ / kFlushesPerPromiseMax, kLateForFlushMax);
  return std::max(expected_by() + (awaits_candidate_ ? 0 : for_flush), lease_ends_);
}

/// How many are to suspect the coordinator before this node does. It is itself the last.
std::uint32_t Election::rank() const {
  const auto count = static_cast<std::uint32_t>(configuration_.acceptors.size());
  const auto coordinator = configuration_.acceptor_index(coordinator_of(ballot_));
  return coordinator ? (self_ + count - *coordinator - 1) % count : self_;
}

Nanos Election::phase1_time() const {
  const std::uint32_t slow = attempts_ - std::min(attempts_, kAttemptsQuick);
  return kPhase1Time << std::min(slow, kPhase1DoublingsMax);
}

/// What was awaited until now, or whose turn it was to ask, does not matter any more.
void Election::expect(Nanos within, Nanos now) {
  heard_ = own_time(now);
  within_ = within;
  questions_ = 0;
  ask_from_ = 0;
  rival_since_ = kNever;
  awaits_candidate_ = has_deferred_ = false;
  deadline_ = std::min(deadline_, now + within + slack());
}

void Election::on_coordinator(NodeId sender, Ballot ballot, Nanos within, Nanos now) {
  if (coordinator_of(ballot) != sender || within == 0) return;
  lateness_.fade(now);
  if (ballot == ballot_) lateness_.note(own_time(now) - expected_by(), now);
  if (ballot == deposed_) {
    lateness_.note(own_time(now) - deposed_due_, now);
    counters_[ElectionCounter::kHeardAgain].add();
    deposed_ = kNoBallot;
  }
  if (ballot < ballot_) return;
  if (ballot == ballot_ && taking_over_) note_takeover(own_time(now) - heard_);
  taking_over_ = false;
  attempts_ = 0;
  ballot_ = ballot;
  expect(own_time(now) < lease_ends_ ? std::max(within, kLeasedSilence) : within, now);
  spoke_ = heard_;
}

NodeId Election::coordinator(Nanos now) const {
  return spoke_ != 0 && own_time(now) - spoke_ < kNamedFor ? coordinator_of(ballot_) : kNoNode;
}

/// One that took unusually long, for a reason of its own, counts for little.
void Election::note_takeover(Nanos took) {
  takeover_ += (std::min(took, 4 * takeover_) - takeover_) / 4;
  takeover_ = std::max(takeover_, kTakeoverMin);
}

void Election::on_promised(Ballot ballot, Nanos now) {
  if (ballot <= ballot_) return;
  // One that comes to nothing says that it takes longer than it was given.
  if (taking_over_) takeover_ = std::min(2 * takeover_, kSlackMax / kTakeoversWaited);
  taking_over_ = true;
  ++attempts_;
  ballot_ = ballot;
  expect(phase1_time(), now);
  awaits_candidate_ = true;
}

void Election::announce(Ballot ballot, Effects& effects) {
  if (ballot <= announced_) return;
  announced_ = ballot;
  ballot_ = std::max(ballot_, ballot);
  send_to_others(kNoQuestion, effects);
}

void Election::on_log(bool is_promise_pending, Nanos flush_time, Nanos now) {
  const Nanos promise_time = kFlushesPerPromiseMax * flush_time;
  if (awaits_candidate_ && is_promise_pending_) within_ = own_time(now) - heard_ + phase1_time();
  if (promise_time < promise_time_) deadline_ = std::min(deadline_, now);
  is_promise_pending_ = is_promise_pending;
  promise_time_ = promise_time;
}

void Election::on_lease(Nanos remaining, Nanos now) {
  const Nanos ends = own_time(now) + remaining;
  if (ends < lease_ends_) deadline_ = std::min(deadline_, now);
  lease_ends_ = ends;
}

/// Its coordinator may have taken over long ago: nothing is measured by it.
void Election::on_told(Ballot ballot, Nanos now) {
  if (ballot <= ballot_) return;
  taking_over_ = false;
  ballot_ = ballot;
  expect(phase1_time(), now);
  awaits_candidate_ = true;
}

bool Election::tick(bool leads, Nanos now, Effects& effects, bool able) {
  leads_ = leads;
  able &= !is_promise_pending_;
  if (leads || !able) start_ = false;
  if (leads) taking_over_ = false;  // that of its own is for the others to measure
  if (std::exchange(start_, false)) {
    counters_[ElectionCounter::kStarted].add();
    deposed_ = ballot_;
    deposed_due_ = expected_by();
    return true;
  }
  if (now < deadline_) return false;
  const Nanos late = std::exchange(deadline_, now);
  const bool first = late == 0;
  if (!first && attention_.on_timer(late, now)) counters_[ElectionCounter::kAbsences].add();
  if (first || leads) expect(phase1_time(), now);
  if (leads || !able) {
    deadline_ = now + kLeadingStep;
    return false;
  }
  const Nanos awake = own_time(now);
  const Nanos rival_by = rival_since_ == kNever ? 0 : rival_since_ + phase1_time() + promise_time_;
  const Nanos due = std::max(std::max(missed_from(), rival_by) + turn(), ask_from_);
  if (awake < due) {
    deadline_ = now + (due - awake);
    return false;
  }
  ask(effects);
  // Whoever is not believed asks again, but less and less often.
  const Nanos wait = std::max(turn(), std::min(turn() << std::min(questions_++, 5u), kAskAgainMax));
  ask_from_ = awake + wait;
  deadline_ = start_ ? now : now + wait;
  return false;
}

void Election::ask(Effects& effects) {
  counters_[ElectionCounter::kSuspected].add();
  ++question_;
  missed_by_ = just(self_);
  start_ = size(missed_by_) >= configuration_.majority();
  send_to_others(question_, effects);
}

void Election::send_to_others(std::uint32_t question, Effects& effects) const {
  for (std::uint32_t i = 0; i < configuration_.acceptors.size(); ++i) {
    if (i == self_) continue;
    effects.send_now(configuration_.acceptors[i].endpoint, MessageType::kPreVote,
                     PreVote{raw(ballot_), question});
  }
}

void Election::on_configuration(std::uint32_t self) {
  self_ = self;
  ++question_;  // the answers to the last one name others
  missed_by_ = AcceptorSet{};
  start_ = false;
}

void Election::on_pre_vote(const Received& in, Nanos now, Effects& effects) {
  const auto& m = message<PreVote>(in.frame);
  if (!configuration_.acceptor_index(in.sender())) {
    counters_[ElectionCounter::kDropPreVote].add();
    return;
  }
  const Nanos awake = own_time(now);
  if (m.question == kNoQuestion && m.ballot > raw(ballot_)) {
    // The ballot is not adopted, because its node may crash before it is durable.
    rival_since_ = awake;
    ++question_;  // Answers to its own question no longer count.
  }
  const bool missed =
      m.question != kNoQuestion && !leads_ && m.ballot >= raw(ballot_) && misses_coordinator(now);
  if (missed) {
    counters_[ElectionCounter::kPreVotes].add();
    // The node that asked may try first, but only once: one that hears no answer asks for ever.
    if (!std::exchange(has_deferred_, true)) ask_from_ = std::max(ask_from_, awake + turn());
  }
  effects.send_now(
      in.from, MessageType::kPreVoteAnswer,
      PreVoteAnswer{raw(ballot_), m.question, static_cast<std::uint8_t>(missed ? 1 : 0), {}});
}

void Election::on_pre_vote_answer(const Received& in, Nanos now) {
  const auto& m = message<PreVoteAnswer>(in.frame);
  const auto sender = configuration_.acceptor_index(in.sender());
  if (!sender || m.question != question_) {
    counters_[ElectionCounter::kDropPreVote].add();
    return;
  }
  if (m.missed == 0) {
    counters_[ElectionCounter::kRefused].add();
    on_told(Ballot{m.ballot.get()}, now);  // or a newer one is known there
    return;
  }
  missed_by_ = missed_by_ | just(*sender);
  // Not once it was heard after all.
  if (size(missed_by_) >= configuration_.majority() && misses_coordinator(now)) start_ = true;
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::ElectionCounter, "suspected", "refused", "started", "pre_votes",
              "heard_again", "absences", "drop_pre_vote");
