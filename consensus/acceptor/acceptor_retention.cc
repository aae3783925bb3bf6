// What an acceptor holds in memory, and for how long: see `retain` and `retain_bytes`.
#include <algorithm>

#include "consensus/acceptor/acceptor.h"
#include "consensus/acceptor/log_retention.h"

namespace annulus::consensus {

Acceptor::Slot* Acceptor::admit(Instance instance) {
  if (instance < held_from_) {
    counters_[AcceptorCounter::kDropBehindLog].add();
    return nullptr;
  }
  Slot& place = slot(instance);
  if (place.instance == instance) return &place;
  if (instance >= chosen_below_ + kUndecidedMax) {
    counters_[AcceptorCounter::kDropBeyondLog].add();
    overdue_.raise(instance + 1);  // Its link has delivered it, and will not do so again.
    return nullptr;
  }
  // The slot holds an older instance, which leaves memory: legal only once it is chosen, because
  // an accepted value that may be decided must stay readable by Phase 1; and once it is durable,
  // because it is then read from the log.
  if (place.instance != Instance{} &&
      (place.instance >= chosen_below_ || place.number > durable_)) {
    counters_[AcceptorCounter::kDropBeyondLog].add();
    return nullptr;
  }
  if (place.instance != Instance{}) let_go(place);
  place.instance = instance;
  seen_below_ = std::max(seen_below_, instance + 1);
  return &place;
}

/// Of what is chosen, or decided and gone elsewhere.
void Acceptor::let_go(Slot& place) {
  held_from_ = std::max(held_from_, place.instance + 1);
  let_go_bytes_ = std::max(let_go_bytes_, place.bytes_through);
  if (!options_.durable) trimmed_below_ = std::max(trimmed_below_, held_from_);
  place = Slot{};
}

void Acceptor::shed() {
  while (chosen_bytes_ - let_go_bytes_ > options_.retain_bytes && held_from_ < chosen_below_) {
    Slot& place = slot(held_from_);
    CHECK(place.instance == held_from_);
    if (place.number > durable_) return;
    counters_[AcceptorCounter::kShed].add();
    let_go(place);
  }
}

/// Also if that is no news: this acceptor may know only by now that all of it is chosen, and while
/// its log is full no replica may ever hold more.
void Acceptor::on_held(std::uint32_t learner, std::uint64_t epoch, Instance below, Nanos now) {
  if (!options_.durable) return;
  held_by_[learner].tell(epoch, below, now);
  raise_floor(now);
}

void Acceptor::raise_floor(Nanos now) {
  const Instance floor = std::min({trim_point(configuration_, held_by_), chosen_below_,
                                   loading_.needed_from(trimmed_below_, full_, now)});
  if (floor <= trimmed_below_) return;
  trimmed_below_ = floor;
  forget_missing();
}

bool Acceptor::goes_on_from_disk(std::uint32_t learner) const {
  const Instance held = held_below(learner);
  return held >= trimmed_below_ && counts(configuration_.learners[learner], held);
}

NodeId Acceptor::floor_held_by() const {
  NodeId found = kNoNode;
  Instance highest{};
  for (std::uint32_t i = 0; options_.durable && i < configuration_.learners.size(); ++i) {
    const Instance held = held_below(i);
    if (!counts(configuration_.learners[i], held) || held > trimmed_below_) continue;
    if (held > highest) found = configuration_.learners[i].id;
    highest = std::max(highest, held);
  }
  return found;
}

/// Replicas take turns for as long as they can: two that share a disk and write at once need a
/// third more of the log.
void Acceptor::ask_to_hold(std::uint32_t full, Nanos now, Effects& effects) {
  constexpr std::uint32_t kTurn = 20;
  constexpr std::uint32_t kAllAtFloor = 50;  // whose turn it is may be dead
  constexpr std::uint32_t kAll = 75;
  constexpr Nanos kAgain = 50 * kMillisecond;
  constexpr Nanos kGone = 3 * kSecond;  // replicas tell what they hold once a second
  if (now < hold_at_) return;
  hold_at_ = now + kAgain;
  full_ = full;
  const auto& learners = configuration_.learners;
  for (std::uint32_t i = 0; i < learners.size() && effects.room() > 1; ++i) {
    if (learners[i].id == kNoNode) continue;
    const Instance held = held_below(i);
    // A newer checkpoint frees nothing while the log is kept for a replica that is behind it.
    bool turn = full >= kTurn && held <= loading_.needed_from(trimmed_below_, full, now);
    const bool anyway = full >= (held <= trimmed_below_ ? kAllAtFloor : kAll);
    std::uint32_t copies = 0;  // of its state, on disks
    for (std::uint32_t other = 0; other < learners.size(); ++other) {
      const Instance others = held_below(other);
      const bool like = learners[other].side() == learners[i].side();
      if (!like || !counts(learners[other], others)) continue;
      turn = turn && (anyway || held < others || (held == others && i <= other));
      copies += goes_on_from_disk(other) && held_by_[other].silence(now) < kGone ? 1 : 0;
    }
    const bool needed = !counts(learners[i], held) || (held < trimmed_below_ && copies < 2);
    const bool moves = learners[i].moves() && held < configuration_.from;
    if (!turn && !needed && !moves) continue;
    effects.send_now(learners[i].endpoint, MessageType::kHold,
                     Hold{raw(held) + 1, turn ? std::min(full, 100u) : 0});
  }
}

/// What the log lost of what was given up need not be mended.
void Acceptor::forget_missing() {
  std::erase_if(missing_, [&](Instance lost) { return lost < trimmed_below_; });
  for (Mend& mend : mends_) {
    if (mend.instance != Instance{} && mend.instance < trimmed_below_) mend = Mend{};
  }
}

Instance Acceptor::kept_until(Instance from) const {
  const std::uint64_t most = options_.retain_bytes - options_.undecided_bytes;
  const Instance whole = from + (options_.retain - kChangesKept);
  if (chosen_bytes_ - let_go_bytes_ <= most || from >= chosen_below_) return whole;
  const std::uint64_t before =
      from > held_from_ ? std::max(let_go_bytes_, slot(from - 1).bytes_through) : let_go_bytes_;
  return chosen_bytes_ - before <= most ? whole : from;
}

Acceptor::Accepted Acceptor::accepted(Instance instance) const {
  const Slot& place = slot(instance);
  if (place.instance != instance || place.ballot == kNoBallot) return {};
  return {place.ballot, &place.held.value(), &place.held.bytes(), place.chosen};
}

}  // namespace annulus::consensus
