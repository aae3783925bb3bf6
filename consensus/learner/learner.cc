#include "consensus/learner/learner.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "dataplane/counter_names.h"

namespace annulus::consensus {
namespace {

/// Without a word from a coordinator for so long, there may be none. (Idle ones speak more often.)
constexpr Nanos kNoNews = 250 * kMillisecond;
constexpr Nanos kAnswerTakesMax = 500 * kMillisecond;
constexpr Nanos kFollowEvery = 20 * kMillisecond;
constexpr Nanos kSpareCoordinatorEvery = 500 * kMillisecond;
constexpr std::uint32_t kProbed = 32;  // instances
constexpr std::uint32_t kPulledAhead = 64;
/// A learner without news says where it is this often, for coordinators that are new.
constexpr Nanos kStatusIdle = 50 * kMillisecond;
/// And this often while it has something to do, lest it be taken for dead, and for a while longer:
/// the others may wait to hear that it lives.
constexpr Nanos kStatusWaiting = 5 * kMillisecond;

}  // namespace

Learner::Learner(const Configuration& configuration, std::uint32_t self,
                 const LearnerOptions& options, dataplane::BufferPool& assembly_pool)
    : configuration_(configuration),
      self_(self),
      options_(options),
      pool_(assembly_pool),
      slots_(options.window) {
  CHECK(std::has_single_bit(options.window));
}

Learner::Slot* Learner::admit(Instance instance, Nanos now) {
  if (instance < next_) {
    counters_[LearnerCounter::kDuplicates].add();
    return nullptr;
  }
  if (instance >= next_ + slots_.size()) {
    counters_[LearnerCounter::kDropBeyondWindow].add();
    seen_below_ = std::max(seen_below_, instance + 1);
    overdue_.raise(instance + 1);  // Its link has delivered it, and will not do so again.
    schedule(overdue_.next_tick());
    return nullptr;
  }
  seen_below_ = std::max(seen_below_, instance + 1);
  schedule(overdue_.next_tick());
  return &place_of(instance, now);
}

void Learner::on_phase2a(const Received& in, Nanos now) {
  on_coordinator(now);
  const auto& m = message<Phase2A>(in.frame);
  const Ballot ballot{m.ballot.get()};
  if (Slot* place = admit(Instance{m.instance.get()}, now)) {
    if (place->chosen ? place->assembly.value() == from_wire(m.value) : place->ballot <= ballot) {
      if (!place->chosen && place->ballot != ballot) {
        // A higher ballot's proposal replaces an undecided one; the same value keeps its bytes.
        if (!place->assembly.started() || place->assembly.value() != from_wire(m.value)) {
          place->assembly.start(from_wire(m.value));
        }
        place->ballot = ballot;
      }
      add_fragment(*place, from_wire(m.value), from_wire(m.fragment), in, now);
      mark_chosen(*place);
    }
  }
  const Decided decided = from_wire(m.decided);
  on_decided(decided);
  if (decided.below > decided.from) {
    replayed_below_ = std::min(replayed_below_, std::max(seen_below_, decided_below_));
  }
}

void Learner::add_fragment(Slot& place, const Value& value, const Fragment& fragment,
                           const Received& in, Nanos now) {
  if (place.assembly.complete() || !needs_bytes(place)) return;
  fragments_usual_ = std::max<std::uint32_t>(fragment.count, 1);
  if (in.type == MessageType::kValue) {
    answer_took_ = std::min(now - std::max(answered_at_, place.first_seen), kAnswerTakesMax);
    answered_at_ = now;
  }
  if (fragment.count > 1 && !place.assembly.partial()) {
    counters_[LearnerCounter::kFragmentsWaited].add();
  }
  const AssemblyOutcome outcome =
      place.assembly.add(value, fragment, in.frame.payload, in.frame.header->payload_hash, pool_);
  if (outcome == AssemblyOutcome::kDuplicate) {
    counters_[LearnerCounter::kDuplicates].add();
  } else if (outcome != AssemblyOutcome::kComplete) {
    count_drop(outcome, counters_);
  } else if (in.type == MessageType::kValue) {
    counters_[LearnerCounter::kValuesRepaired].add();
    schedule(now);  // there is room to ask for more
  }
}

void Learner::mark_chosen(Slot& place) {
  if (place.chosen || place.ballot == kNoBallot) return;
  place.chosen = decided_.covers(place.instance, place.ballot);
}

void Learner::on_decided(const Decided& decided) {
  decided_below_ = std::max(decided_below_, decided.below);
  if (decided.ballot < decided_.ballot ||
      (decided.ballot == decided_.ballot && decided.below <= decided_.below)) {
    return;
  }
  const Instance from =
      decided.ballot == decided_.ballot ? std::max(decided.from, decided_.below) : decided.from;
  if (decided.ballot != decided_.ballot) {
    // No link repairs what an earlier coordinator sent, or what was sent before this start.
    overdue_.raise(decided_.ballot == kNoBallot ? decided.below : decided.from);
    schedule(0);
  }
  decided_ = decided;
  if (decided.below > next_) schedule(overdue_.next_tick());
  const Instance end = std::min(decided.below, next_ + slots_.size());
  for (Instance i = std::max(from, next_); i < end; ++i) {
    Slot& place = slot(i);
    if (place.instance == i) mark_chosen(place);
  }
}

void Learner::on_decision(const Received& in, Nanos now) {
  on_coordinator(now);
  const auto& m = message<Decision>(in.frame);
  const Decided decided = from_wire(m.decided);
  on_decided(decided);
  // An acceptor that answers a pull may only know of an earlier term.
  if (m.within_us != 0 && decided.below > decided.from) {
    replayed_below_ = std::min(replayed_below_, std::max(seen_below_, decided_below_));
  }
}

void Learner::on_value(const Received& in, Nanos now) {
  const auto& m = message<ValueMessage>(in.frame);
  const Ballot ballot{m.ballot.get()};
  const Value value = from_wire(m.value);
  if (Slot* place = admit(Instance{m.instance.get()}, now)) {
    const bool chosen = m.chosen == 1;
    const bool same = place->assembly.started() && place->assembly.value() == value;
    if (chosen || (!place->chosen && ballot >= place->ballot) || same) {
      if (!same) {
        place->assembly.start(value);
        whole_below_ = std::min(whole_below_, place->instance);
      }
      if (!place->chosen) place->ballot = std::max(place->ballot, ballot);
      place->chosen |= chosen;
      add_fragment(*place, value, from_wire(m.fragment), in, now);
      mark_chosen(*place);
    }
  }
  on_decided(from_wire(m.decided));
}

bool Learner::on_chosen(Instance instance, const Value& value, const Slice& bytes, Nanos now) {
  Slot* const place = admit(instance, now);
  if (place == nullptr) return false;
  place->assembly.set(value, bytes);
  place->chosen = true;
  return true;
}

void Learner::on_trimmed(const Trimmed& trimmed) {
  const Instance below{trimmed.trimmed_below.get()};
  if (below <= next_) return;
  counters_[LearnerCounter::kTrimmed].add();
  trimmed_below_ = std::max(trimmed_below_, below);
}

void Learner::restart_at(Instance next) {
  counters_[LearnerCounter::kRestarts].add();
  next_ = whole_below_ = proposed_ = next;
  widened_after_ = next - 1;
  history_.restart(next);
  overdue_.raise(decided_below_);
  for (Slot& place : slots_) {
    if (place.instance < next || place.instance >= next + slots_.size()) place = Slot{};
  }
  schedule(0);
}

/// Later values may have been kept without their bytes, and no link sends those again.
void Learner::widen_after(Instance instance) {
  widened_after_ = instance;
  whole_below_ = instance;
  overdue_.raise(seen_below_);
  schedule(0);
}

bool Learner::next_proposed(Delivery& delivery) {
  proposed_ = std::max(proposed_, next_);
  while (true) {
    const Slot& place = slot(proposed_);
    if (place.instance != proposed_ || place.ballot == kNoBallot) return false;
    const Value& value = place.assembly.value();
    const bool concerns = !value.noop() && !value.membership() && needs_bytes(place);
    if (concerns && !place.assembly.complete()) return false;
    ++proposed_;
    if (!concerns) continue;
    delivery = {DeliveryKind::kProposed, place.instance, value, place.assembly.bytes(),
                place.first_seen};
    delivery.is_replayed = place.instance < replayed_below_;
    return true;
  }
}

bool Learner::next(Delivery& delivery) {
  while (true) {
    Slot& place = slot(next_);
    if (place.instance != next_ || !place.chosen) return false;
    const Value& value = place.assembly.value();
    const bool concerns = needs_bytes(place);
    if (concerns && !place.assembly.complete()) return false;
    const Instance instance = next_;
    ++next_;
    history_.append(value);
    catch_up_.on_value(value.bytes);
    if (value.mask == kMergeMask) [[unlikely]] {
      widen_after(instance);
    }
    if (value.noop()) {
      counters_[LearnerCounter::kSkippedNoop].add();
    } else if (!concerns) {
      counters_[LearnerCounter::kSkippedPartition].add();
    } else {
      counters_[LearnerCounter::kDelivered].add();
      delivery.kind = DeliveryKind::kDecided;
      delivery.instance = instance;
      delivery.value = value;
      delivery.bytes = place.assembly.bytes();
      delivery.received = place.first_seen;
      delivery.order_hash = history_.at(next_).value_or(kNoOrderHash);
      delivery.is_replayed = instance < replayed_below_;
      place.assembly.reset();
      return true;
    }
    place.assembly.reset();
  }
}

void Learner::tick(Nanos now, Effects& effects, bool heard) {
  catch_up_.update(next_, decided_below_, now);
  if (options_.is_standby) {
    deadline_ = kNever;
    return;
  }
  if (is_muted_ && catch_up_.is_far_behind()) {
    follow_decisions(now, effects);
    spare_coordinator(now);
  }
  // Credit is told after an eighth of the window, or after a while if less has moved.
  const std::uint64_t moved = next_ - reported_;
  if (moved >= slots_.size() / 8 || now >= report_at_) report(now, effects);
  // While the learner catches up, each delivery makes room to ask for more.
  if (next_ != repaired_from_ && next_ < overdue_.below()) schedule(now);
  if (now < deadline_ || !heard) return;
  repaired_from_ = next_;
  deadline_ = report_at_;
  repair(now, effects);
}

/// Pulled values tell how far the order is, but a learner whose replica is busy pulls none.
void Learner::follow_decisions(Nanos now, Effects& effects) {
  overdue_.raise(decided_below_);
  if (now < follow_at_) return;
  follow_at_ = now + kFollowEvery;
  const Member& acceptor =
      configuration_.acceptors[follow_turn_++ % configuration_.acceptors.size()];
  const PullEntry entry{raw(next_), ~std::uint64_t{0}};
  effects.pull(acceptor.endpoint, PullKind::kDecision, kNoBallot, {&entry, 1});
}

/// The coordinator's link and core limit the cluster, so a backlog is better taken from another
/// acceptor. If no other has the values, the retries lead back to the coordinator.
void Learner::spare_coordinator(Nanos now) {
  if (now < spare_coordinator_at_ || source().id != coordinator_of(decided_.ballot)) return;
  spare_coordinator_at_ = now + kSpareCoordinatorEvery;
  ++acceptor_turn_;
}

void Learner::report(Nanos now, Effects& effects) {
  const bool changed = reported_ != next_;
  const bool waiting = next_ < std::max(seen_below_, decided_below_);
  const bool brings_credit = next_ - std::exchange(reported_, next_) >= slots_.size() / 8;
  if (changed) moved_at_ = now;
  const bool lately = waiting || now - moved_at_ < kStatusIdle;
  // Without a backlog, the coordinator has so much credit left that it can do with fewer reports.
  const bool is_urgent =
      changed && next_ + slots_.size() / 32 < std::max(seen_below_, decided_below_);
  report_at_ = now + (is_urgent ? options_.status_interval : lately ? kStatusWaiting : kStatusIdle);
  schedule(report_at_);
  counters_[LearnerCounter::kStatusSent].add();
  // Every fourth report goes to another acceptor: the preferential one may be dead.
  const std::size_t count = configuration_.acceptors.size();
  const bool is_fourth = reports_++ % 4 == 3;
  const std::size_t other = is_fourth ? reports_ / 4 % count : 0;
  const std::size_t to = (self_ + other) % count;
  // And each to the coordinator: nobody else can pass on that this learner lives.
  const auto coordinator = configuration_.acceptor_index(coordinator_of(decided_.ballot));
  const LearnerStatus status{raw(next_), lacks_state_,          !merges_.is_possible, merges_.done,
                             is_muted_,  catch_up_.is_losing(), is_recovering_,       {}};
  const bool to_all = std::exchange(reports_to_all_, false) || lacks_state_;
  // A report that only shows that the learner lives is soon followed by the next. It is worth one
  // packet, without an acknowledgement or a copy for an acceptor to pass on.
  const bool is_routine = reports_ > 1 && lately && !is_urgent && !brings_credit;
  if (coordinator && is_routine && !is_fourth && !to_all) {
    const Endpoint& endpoint = configuration_.acceptors[*coordinator].endpoint;
    effects.send_now(endpoint, MessageType::kLearnerStatus, status).is_datagram = true;
    return;
  }
  for (std::size_t i = 0; i < count; ++i) {
    if (i != to && coordinator != i && !to_all) continue;
    effects.send_now(configuration_.acceptors[i].endpoint, MessageType::kLearnerStatus, status);
  }
}

void Learner::set_lacks_state(bool lacks) {
  if (std::exchange(lacks_state_, lacks) == lacks) return;
  report_at_ = 0;
  schedule(report_at_);
}

void Learner::set_muted(bool is_muted) {
  is_muted_ = is_muted;
  reports_to_all_ = true;
  report_at_ = 0;
  schedule(report_at_);
}

/// Whether the slot of `instance` lacks something, and how to ask for it.
bool Learner::lacks(Slot& place, Instance instance, PullEntry& entry, PullKind& kind) const {
  entry = {raw(instance), ~std::uint64_t{0}};
  kind = PullKind::kValue;
  if (place.instance != instance || place.ballot == kNoBallot) return true;
  if (!place.chosen) {
    // Decided, but not as what is held; or simply not known to be decided yet.
    if (instance >= decided_below_) kind = PullKind::kDecision;
    return true;
  }
  if (place.assembly.complete() || !needs_bytes(place)) return false;
  entry.fragments = place.assembly.missing();
  return true;
}

Learner::Slot& Learner::place_of(Instance instance, Nanos now) {
  Slot& place = slot(instance);
  if (place.instance != instance) {
    place = Slot{};
    place.instance = instance;
    place.first_seen = now;
  }
  return place;
}

/// How many frames the answer to `entry` takes, as far as is known.
std::uint32_t Learner::fragments(const PullEntry& entry) const {
  if (entry.fragments.get() == ~std::uint64_t{0}) return fragments_usual_;
  return static_cast<std::uint32_t>(std::popcount(entry.fragments.get()));
}

/// Answers come in order, so nothing is asked for again while they keep coming, at whatever pace
/// the link allows.
Nanos Learner::pull_at(const Slot& place) const {
  if (place.pulls == 0) return 0;
  const Nanos usual = std::max(place.asked_at, answered_at_) + retry_again_after(place.pulls - 1);
  return std::max(usual, answered_at_ + 2 * answer_took_);
}

void Learner::repair(Nanos now, Effects& effects) {
  std::array<PullEntry, kPullEntriesMax> values;
  std::uint32_t count = 0;
  std::uint32_t asked = 0;  // fragments that are to come
  bool decision = false;
  bool again = false;
  const Instance known = std::max(seen_below_, decided_below_);
  overdue_.tick(known, now);
  // Not far ahead of what is next: the values that wait for it take the memory of who sent them,
  // and none would be left to send the next one with.
  const Instance end =
      std::min(overdue_.below(), next_ + std::min<std::uint64_t>(slots_.size(), kPulledAhead));
  whole_below_ = std::max(whole_below_, next_);
  for (Instance i = whole_below_; i < end && count < values.size() && !decision; ++i) {
    Slot& place = place_of(i, now);
    PullEntry entry;
    PullKind kind;
    if (!lacks(place, i, entry, kind)) {
      if (i == whole_below_) ++whole_below_;
      continue;
    }
    const bool lacks_decision = kind == PullKind::kDecision;
    if (!lacks_decision) {
      if (asked > 0 && asked + fragments(entry) > kAskedMax) break;
      asked += fragments(entry);
    }
    if (pull_at(place) > now) {
      schedule(pull_at(place));
      if (lacks_decision) break;  // One answer covers the later instances too.
      continue;
    }
    place.asked_at = now;
    again |= place.pulls++ > 0;
    decision = lacks_decision;
    if (decision) continue;
    const bool part = place.assembly.partial();
    counters_[part ? LearnerCounter::kFragmentsPulled : LearnerCounter::kValuesPulled].add();
    values[count++] = entry;
  }
  // Once a round, whatever is missing: else as many instances as acceptors would ask the same one.
  if (again) ++acceptor_turn_;
  if (count > 0) pull(PullKind::kValue, {values.data(), count}, effects);
  if (decision) {
    counters_[LearnerCounter::kDecisionsPulled].add();
    const PullEntry entry{raw(next_), ~std::uint64_t{0}};
    pull(PullKind::kDecision, {&entry, 1}, effects);
  }
  // Wake up for what has been heard of but is too young to be missed.
  if (known > next_) schedule(overdue_.next_tick());
  if (known <= next_) probe(now, effects);
}

void Learner::probe(Nanos now, Effects& effects) {
  const bool more = probed_ != Instance{} && next_ > probed_;
  if (!more && now - news_at_ < kNoNews) return schedule(news_at_ + kNoNews);
  news_at_ = now;
  probed_ = next_;
  ++acceptor_turn_;
  std::array<PullEntry, kProbed> next;
  for (std::uint32_t i = 0; i < kProbed; ++i) next[i] = {raw(next_) + i, ~std::uint64_t{0}};
  pull(PullKind::kValue, next, effects);
  schedule(now + kNoNews);
}

const Member& Learner::source() const {
  return configuration_.acceptors[(self_ + acceptor_turn_) % configuration_.acceptors.size()];
}

void Learner::pull(PullKind kind, std::span<const PullEntry> list, Effects& effects) {
  effects.pull(source().endpoint, kind, kNoBallot, list);
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::LearnerCounter, "delivered", "skipped_noop", "skipped_partition",
              "fragments_waited", "values_pulled", "fragments_pulled", "decisions_pulled",
              "values_repaired", "status_sent", "back_pressure", "duplicates", "drop_beyond_window",
              "drop_no_memory", "drop_bad_content", "drop_mismatch", "trimmed", "restarts");
