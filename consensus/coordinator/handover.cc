#include "consensus/coordinator/handover.h"

#include <algorithm>
#include <utility>

#include "dataplane/counter_names.h"

namespace annulus::consensus {
namespace {

/// A successor gets this long, and the time of the flushes of its Phase 1.
constexpr Nanos kTakeOverWithin = 250 * kMillisecond;

/// A single flush varies too much for a closer comparison.
bool is_much_slower(Nanos flush_time, Nanos coordinators_flush_time) {
  return flush_time > 4 * coordinators_flush_time + 10 * kMillisecond;
}

}  // namespace

bool Handover::tick(const State& state, std::uint32_t self, Nanos now, Effects& effects) {
  if (state.ballot != ballot_) begin_term(state, now);
  bool has_failed = false;
  if (successor_ && now >= fails_at_) {
    successor_.reset();
    has_failed = ballot_ == given_;
    if (has_failed) counters_[HandoverCounter::kFailed].add();
    if (stopping_rounds_ != 0) stopping_rounds_ = kStoppingRoundsMax + 1;
  }
  const bool begins_to_stop = preference() == Preference::kDeclines && stopping_rounds_ == 0;
  if (ballot_ == kNoBallot) {
    round_at_ = successor_ ? fails_at_ : kNever;
  } else if (now >= round_at_ || begins_to_stop) {
    run_round(state, self, now, effects);
  }
  const bool needed =
      successor_ || (ballot_ != kNoBallot && stopping_rounds_ <= kStoppingRoundsMax);
  if (needed != is_needed()) is_needed_.store(needed, std::memory_order_relaxed);
  return has_failed;
}

/// A change of members brings a new ballot, so no index outlives its configuration.
void Handover::begin_term(const State& state, Nanos now) {
  ballot_ = state.ballot;
  if (ballot_ == kNoBallot) return;
  successor_.reset();
  peers_ = {};
  needed_below_ = state.chosen_below;
  round_at_ = now + kRound;
  stopping_rounds_ = 0;
}

void Handover::run_round(const State& state, std::uint32_t self, Nanos now, Effects& effects) {
  const bool is_stopping = preference() == Preference::kDeclines;
  // The earlier answers may be from servers that have since been told to stop as well.
  if (is_stopping && stopping_rounds_ == 0) peers_ = {};
  stopping_rounds_ = is_stopping ? stopping_rounds_ + 1 : 0;
  if (now - given_at_ >= kLastsAfter) steady_rounds_ = kSteadyRoundsMin;
  const bool has_given_up = stopping_rounds_ > kStoppingRoundsMax;
  if (!successor_ && !has_given_up) {
    if (const auto chosen = choose_successor(self)) begin(*chosen, state, now);
  }
  round_at_ = now + (successor_ || (is_stopping && !has_given_up) ? kQuickRound : kRound);
  const auto flush_us = static_cast<std::uint32_t>(std::min(state.flush_time, kSecond) / 1'000);
  for (std::uint32_t i = 0; i < members_.acceptors.size(); ++i) {
    if (i == self || (successor_ && i != successor_)) continue;
    const SuccessorAsk ask{raw(ballot_), raw(needed_below_), flush_us, i == successor_, {}};
    effects.send_now(members_.acceptors[i].endpoint, MessageType::kSuccessorAsk, ask).is_datagram =
        true;
  }
  needed_below_ = state.chosen_below;
}

/// Ends the round. Of equally preferred acceptors, the first after this one is chosen.
std::optional<std::uint32_t> Handover::choose_successor(std::uint32_t self) {
  const auto count = static_cast<std::uint32_t>(members_.acceptors.size());
  const std::uint32_t rounds_needed = stopping_rounds_ != 0 ? 1 : steady_rounds_;
  const Preference own = preference();
  std::optional<std::uint32_t> best;
  Preference highest = own;
  for (std::uint32_t step = 1; step < count; ++step) {
    const std::uint32_t i = (self + step) % count;
    const Preference answer = std::exchange(peers_[i].answer, Preference::kDeclines);
    peers_[i].preferred_rounds = answer > own ? peers_[i].preferred_rounds + 1 : 0;
    if (answer <= highest || peers_[i].preferred_rounds < rounds_needed) continue;
    highest = answer;
    best = i;
  }
  return best;
}

void Handover::begin(std::uint32_t successor, const State& state, Nanos now) {
  counters_[HandoverCounter::kBegun].add();
  successor_ = successor;
  peers_ = {};
  given_ = ballot_;
  given_at_ = now;
  fails_at_ = now + kTakeOverWithin + 2 * kFlushesPerPromiseMax * state.flush_time;
  steady_rounds_ = std::min(2 * steady_rounds_, kSteadyRoundsMax);
}

bool Handover::on_ask(const Received& in, const State& state, bool is_able, Effects& effects) {
  const auto& m = message<SuccessorAsk>(in.frame);
  if (m.takes_over != 0) {
    if (!is_able || preference() == Preference::kDeclines) return false;
    counters_[HandoverCounter::kTaken].add();
    steady_rounds_ = kSteadyRoundsMin;  // The role comes back by plan, and not through a failure.
    return true;
  }
  const bool is_fit = is_able && raw(state.chosen_below) >= m.needed_below &&
                      !is_much_slower(state.flush_time, m.flush_us * kMicrosecond);
  const Preference answer = is_fit ? preference() : Preference::kDeclines;
  const SuccessorAnswer reply{m.ballot, static_cast<std::uint8_t>(answer), {}};
  effects.send_now(in.from, MessageType::kSuccessorAnswer, reply).is_datagram = true;
  return false;
}

void Handover::on_answer(const Received& in) {
  const auto& m = message<SuccessorAnswer>(in.frame);
  const auto acceptor = members_.acceptor_index(in.sender());
  if (acceptor && m.ballot == raw(ballot_)) peers_[*acceptor].answer = Preference{m.preference};
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::HandoverCounter, "begun", "failed", "taken");
