#include "consensus/coordinator/phase1.h"

#include <algorithm>

#include "consensus/membership/membership.h"

namespace annulus::consensus {
namespace {

/// The Phase1A and the pulls of values are repeated this often. Losses and elections are both rare.
constexpr Nanos kPhase1Retry = 5 * kMillisecond;
/// A value that no living acceptor holds was not chosen. After so many rounds of pulls, Phase 1 is
/// run again, without the acceptor that reported the value and died.
constexpr std::uint32_t kCollectRoundsMax = 20;

}  // namespace

Phase1::Phase1(const Configuration& configuration, const SettingsFingerprint& settings,
               const Term& term, Acceptor& acceptor, TermTimer& timer, dataplane::BufferPool& pool,
               CoordinatorCounters& counters)
    : configuration_(configuration),
      settings_(settings),
      term_(term),
      acceptor_(acceptor),
      timer_(timer),
      pool_(pool),
      counters_(counters) {}

void Phase1::clear() {
  promises_.reset();
  is_collecting_ = false;
}

// --- Promises

Phase1::Outcome Phase1::begin(Nanos now, Effects& effects) {
  CHECK(term_.state == Term::State::kPhase1 && acceptor_.promised() == term_.ballot);
  clear();
  began_at_ = now;
  retry_at_ = kNever;
  collect_rounds_ = 0;
  from_ = kFirstInstance;
  merge_own();
  return on_durable(now, effects);
}

/// Merges what the node's own acceptor would answer.
void Phase1::merge_own() {
  const InstanceWindow& own = acceptor_.window();
  from_ = std::max(from_, own.chosen_below());
  promises_.extend_to(from_);
  for (Instance i = from_; i < own.accepted_below(); ++i) {
    const InstanceWindow::Accepted held = own.accepted(i);
    if (held.ballot != kNoBallot) promises_.merge(i, held.ballot, *held.value, term_.self);
  }
  promises_.set_unknown(term_.self, acceptor_.storage().unknown());
}

/// Nobody may hear of a ballot that the own acceptor could forget, because the same ballot could
/// then be used again for other values (T2).
Phase1::Outcome Phase1::on_durable(Nanos now, Effects& effects) {
  if (is_collecting_ || promises_.has_promised(term_.self)) return Outcome::kPending;
  if (!acceptor_.storage().promise_durable()) return Outcome::kPending;
  send_phase1a(now, effects);
  return count_promise(term_.self, now, effects);
}

void Phase1::send_phase1a(Nanos now, Effects& effects) {
  const Phase1A m{raw(term_.ballot), raw(from_), fingerprint(configuration_, settings_)};
  for (std::uint32_t i = 0; i < configuration_.acceptors.size(); ++i) {
    // An acceptor with a damaged log is asked again, since it may have been repaired meanwhile.
    if (i == term_.self || (promises_.has_promised(i) && !promises_.has_unknown(i))) continue;
    effects.send_now(configuration_.acceptors[i].endpoint, MessageType::kPhase1A, m);
  }
  retry_later(now);
}

Phase1::Outcome Phase1::on_promise(std::uint32_t acceptor, const Phase1B& m, Nanos now,
                                   Effects& effects) {
  CHECK(!is_collecting_ && Ballot{m.ballot.get()} == term_.ballot);
  // Chosen instances are not proposed again, whatever others have accepted there.
  from_ = std::max(from_, Instance{m.chosen_below.get()});
  if (!promises_.add_part(acceptor, m)) return Outcome::kPending;
  return count_promise(acceptor, now, effects);
}

Phase1::Outcome Phase1::count_promise(std::uint32_t acceptor, Nanos now, Effects& effects) {
  CHECK(!is_collecting_);
  promises_.add_promise(acceptor);
  if (promises_.has_unknown(term_.self)) merge_own();  // Its log may have been repaired meanwhile.
  if (!promises_.has_majority()) return Outcome::kPending;
  if (!promises_.accepts_known(from_)) {
    counters_[CoordinatorCounter::kPhase1Unknown].add();
    return Outcome::kPending;
  }
  promises_.extend_to(from_);
  if (promises_.below() - from_ > kUndecidedMax) return Outcome::kTooFarBehind;
  // Its own promise and those of the others were written one after the other.
  quorum_time_ = (now - began_at_) / 2;
  if (acceptor_.window().chosen_below() < from_) tell_own_acceptor(now, effects);
  fill_locally();
  is_collecting_ = true;
  return collect(now, effects);
}

/// Tells the node's acceptor what earlier ballots have decided. The others learn that from
/// heartbeats, but this one gets none.
void Phase1::tell_own_acceptor(Nanos now, Effects& effects) {
  const Decided earlier{term_.ballot, from_, from_};
  acceptor_.on_decided(earlier, now);
  if (!acceptor_.window().is_far_behind()) return;
  // The coordinator is about to resign. After one heartbeat, the others stop waiting for its disk.
  const Decision last{to_wire(earlier), static_cast<std::uint32_t>(kBusySilence / kMicrosecond)};
  effects.send_to_all_now(MessageType::kDecision, last).direct = true;
}

// --- The bytes of the recovered values

/// Completes the values that need no pull: no-ops, and those that the own acceptor holds.
void Phase1::fill_locally() {
  for (Instance i = from_; i < promises_.below(); ++i) {
    Recovered& entry = promises_.at(i);
    if (entry.instance != i) {  // No acceptor of the majority has accepted anything here.
      entry = Recovered{};
      entry.instance = i;
      entry.assembly.set(kNoopValue, {});
      counters_[CoordinatorCounter::kHolesFilled].add();
      continue;
    }
    counters_[CoordinatorCounter::kValuesRecovered].add();
    const InstanceWindow::Accepted held = acceptor_.window().accepted(i);
    if (entry.assembly.value().noop()) {
      entry.assembly.set(entry.assembly.value(), {});
    } else if (held.ballot != kNoBallot && *held.value == entry.assembly.value()) {
      entry.assembly.set(*held.value, *held.bytes);
    }
  }
}

/// Pulls the values that are still incomplete.
Phase1::Outcome Phase1::collect(Nanos now, Effects& effects) {
  // The values may have to be read from a disk that is as slow as its own.
  const Nanos flush_time = acceptor_.storage().writes().flush_time();
  if (collect_rounds_++ >= kCollectRoundsMax + 2 * flush_time / kPhase1Retry) {
    return Outcome::kValueLost;
  }
  bool is_complete = true;
  for (Instance i = from_; i < promises_.below(); ++i) {
    Recovered& entry = promises_.at(i);
    if (entry.assembly.complete()) continue;
    is_complete = false;
    if (effects.room() < Effects::kPerStepMax) break;
    // It asks the acceptor that reported the value, and now and then another that may have it.
    std::uint32_t asked = entry.holder;
    const auto count = static_cast<std::uint32_t>(configuration_.acceptors.size());
    if (collect_rounds_ % 3 == 0) asked = (entry.holder + collect_rounds_ / 3) % count;
    if (asked == term_.self) asked = (term_.self + 1) % count;
    counters_[CoordinatorCounter::kValuesPulled].add();
    effects.pull_value(configuration_.acceptors[asked].endpoint, term_.ballot, i,
                       entry.assembly.missing());
  }
  if (is_complete) return Outcome::kWon;
  retry_later(now);
  return Outcome::kPending;
}

Phase1::Outcome Phase1::on_value(const Received& in, Nanos now, Effects& effects) {
  const auto& m = message<ValueMessage>(in.frame);
  const Instance instance{m.instance.get()};
  if (!is_collecting_ || instance < from_ || instance >= promises_.below()) {
    return Outcome::kPending;
  }
  // add() takes only fragments of the recovered value. The sender may hold it at any ballot.
  const AssemblyOutcome outcome =
      promises_.at(instance).assembly.add(from_wire(m.value), from_wire(m.fragment),
                                          in.frame.payload, in.frame.header->payload_hash, pool_);
  if (outcome != AssemblyOutcome::kComplete) return Outcome::kPending;
  for (Instance i = from_; i < promises_.below(); ++i) {
    if (!promises_.at(i).assembly.complete()) return Outcome::kPending;
  }
  return collect(now, effects);
}

// --- Retries

Phase1::Outcome Phase1::tick(AcceptorSet present, Nanos now, Effects& effects) {
  if (now < retry_at_) return Outcome::kPending;
  if (is_collecting_) return collect(now, effects);
  // Time without a majority says nothing about the disks.
  if (size(present) < configuration_.majority()) began_at_ = now;
  send_phase1a(now, effects);
  // A damaged log of the own acceptor may have been repaired, too.
  const bool is_damaged = promises_.has_promised(term_.self) && promises_.has_unknown(term_.self);
  return is_damaged ? count_promise(term_.self, now, effects) : Outcome::kPending;
}

void Phase1::retry_later(Nanos now) {
  retry_at_ = now + kPhase1Retry;
  timer_.schedule(retry_at_);
}

}  // namespace annulus::consensus
