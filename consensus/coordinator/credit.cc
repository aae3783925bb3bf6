#include "consensus/coordinator/credit.h"

#include <algorithm>

namespace annulus::consensus {
namespace {

/// A replica stands still after this, however slow the network is: what it misses it can pull.
constexpr Nanos kStillMax = 10 * kMillisecond;
/// It has stopped when four reports are missing, with something to deliver and without,
constexpr Nanos kSilent = 20 * kMillisecond;
constexpr Nanos kSilentIdle = 200 * kMillisecond;
/// or when they name the same place for so long.
constexpr Nanos kStuck = kSecond;
/// Nobody is left behind on an older word: who gave it may have died since.
constexpr Nanos kFresh = 2 * kMillisecond;
/// A lead shrinks by one in so many instances.
constexpr std::uint64_t kShrink = 10;
constexpr Instance kUnlimited{~std::uint64_t{0}};

/// Whether the others of which `holds` is true have all partitions of `learner` among them.
bool others_have(const Configuration& configuration, std::uint32_t learner, bool alike,
                 const auto& holds) {
  const PartitionMask partitions = configuration.learners[learner].partitions;
  std::uint64_t missing = raw(partitions);
  for (std::uint32_t i = 0; i < configuration.learners.size(); ++i) {
    const PartitionMask its = configuration.learners[i].partitions;
    if (i != learner && (!alike || its == partitions) && holds(i)) missing &= ~raw(its);
  }
  return missing == 0;
}

}  // namespace

/// What was heard before says where replicas have been, not what they hold. One that was never
/// heard of may be the last holder.
void Credit::begin_term(Instance next, Nanos now) {
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    if (configuration_.learners[i].id == kNoNode) continue;
    Replica& replica = replicas_[i];
    replica.moved = replica.heard = now;
    replica.said = Said::kNothing;
    const LearnerProgress& told = acceptor_.votes().learner(i);
    if (told.known() && !lost(told.below())) replica.place.pass_on(told.epoch(), told.below(), now);
    if (!replica.place.known()) replica.place.presume(acceptor_.window().trimmed_below());
    replica.counts =
        acceptor_.storage().keeps_all()
            ? replica.place.known() && acceptor_.window().kept_for_changes(place(i)) > next
            : replica.counts || !lost(place(i));
    const bool far = place(i) + window_ + InstanceWindow::kChangesKept < next;
    if (far || !replica.counts) set_lead(replica, kNoLead);
  }
  choose_optional(next, now);
}

void Credit::on_report(std::uint32_t learner, const Report& report, Instance next, Nanos now) {
  const auto& [epoch, below, holds_state, is_recovering, merges] = report;
  Replica& replica = replicas_[learner];
  const LearnerProgress before = replica.place;
  if (!before.heeds(epoch, now)) return;  // it has died since
  if (replica.place.tell(epoch, below, now)) note_moved(replica, before, next, now);
  replica.heard = replica.reported = now;
  replica.said = holds_state ? Said::kHolds : Said::kLacks;
  replica.is_recovering = is_recovering;
  replica.is_returning |= is_recovering;
  replica.merges = merges;
  if (below < place(learner) && (!holds_state || lost(below))) {
    replica.said = Said::kNothing;  // overtaken by a later report, which may have said otherwise
  }
  if (replica.said == Said::kLacks && lost(below)) leave_behind(replica);  // nothing to keep for it
  choose_optional(next, now);
}

void Credit::on_passed_on(std::uint32_t learner, std::uint64_t epoch, Instance below, Instance next,
                          Nanos now) {
  Replica& replica = replicas_[learner];
  const LearnerProgress before = replica.place;
  if (replica.place.pass_on(epoch, below, now)) note_moved(replica, before, next, now);
}

void Credit::note_moved(Replica& replica, const LearnerProgress& before, Instance next, Nanos now) {
  const bool restarted = before.known() && before.epoch() != replica.place.epoch();
  if (restarted) {
    // Others may have been left behind on its word, and still be within what is kept.
    for (Replica& other : replicas_) {
      other.counts |=
          !acceptor_.storage().keeps_all() && other.place.known() && !lost(other.place.below());
    }
    replica = {.place = replica.place, .is_returning = true};
  }
  replica.moved = replica.heard = now;
  const Instance below = replica.place.below();
  const std::uint64_t behind = next > below ? next - below : 0;
  if (replica.is_optional && !replica.counts && behind > window_ / 2) return;
  // With logs it may have all there ever was to execute first, which nobody waits for.
  replica.counts |=
      acceptor_.storage().keeps_all() ? acceptor_.window().kept_until(below) >= next : !lost(below);
  if (!replica.counts) return;
  if (behind <= window_ / 2) return set_lead(replica, window_);
  if (restarted || !before.known()) return;  // it has only said where it is
  const std::uint64_t gained = raw(below) / kShrink - raw(before.below()) / kShrink;
  const std::uint64_t lead = replica.lead - std::min(replica.lead, gained);
  set_lead(replica, std::max(window_, std::clamp(lead, behind, behind + window_ / 2)));
}

bool Credit::is_current(std::uint32_t learner, Instance next, Nanos now) const {
  const Replica& replica = replicas_[learner];
  return replica.said == Said::kHolds && !replica.is_recovering && near(learner) &&
         place(learner) + window_ >= next && silence(learner, now) < kSilentIdle;
}

/// A move or a merge needs every replica of its groups, so none of them is optional meanwhile.
void Credit::choose_optional(Instance next, Nanos now) {
  const auto& learners = configuration_.learners;
  for (std::uint32_t i = 0; i < learners.size(); ++i) {
    current_[i] = is_current(i, next, now);
    replicas_[i].is_returning &= !current_[i];
  }
  if (!acceptor_.storage().keeps_all()) return;
  for (std::uint32_t i = 0; i < learners.size(); ++i) {
    std::uint32_t others = 0;
    std::uint32_t ahead = 0;
    bool is_moving = configuration_.merge.involves(learners[i].partitions);
    for (std::uint32_t other = 0; other < learners.size(); ++other) {
      if (learners[other].partitions != learners[i].partitions) continue;
      is_moving |= learners[other].moves();
      if (other == i || !current_[other]) continue;
      ++others;
      const bool is_ahead = place(other) > place(i) || (place(other) == place(i) && other < i);
      ahead += is_ahead || !current_[i] ? 1 : 0;
    }
    Replica& replica = replicas_[i];
    const std::uint32_t needed = replica.is_returning ? 1 : 2;
    may_lag_[i] = others >= needed && !is_moving;
    replica.is_optional = may_lag_[i] && ahead >= needed;
    // If it still counted, the loss of another replica would make the order wait for its backlog.
    if (replica.is_optional && place(i) + window_ < next) leave_behind(replica);
  }
}

void Credit::set_lead(Replica& replica, std::uint64_t lead) const {
  if (lead == replica.lead) return;
  if (replica.lead == window_) events_.left.add();
  if (lead == window_) events_.back.add();
  if (replica.lead == kNoLead && lead != window_) events_.awaited.add();
  replica.lead = lead;
}

void Credit::leave_behind(Replica& replica) const {
  if (replica.counts) events_.gone.add();
  replica.counts = false;
  set_lead(replica, kNoLead);
}

void Credit::on_decided(Instance first, Nanos now) {
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    if (place(i) >= first) replicas_[i].moved = now;
  }
}

Nanos Credit::release(const Front& front, Nanos stall, Nanos now) {
  choose_optional(front.next, now);
  Nanos again = kMillisecond;
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    Replica& replica = replicas_[i];
    if (limit(replica, front) > front.next || place(i) >= front.decided_below) continue;
    if (replica.is_returning) events_.recovery_awaited.add();
    const Nanos still = now - replica.moved;
    if (const Nanos left = std::min(stall, kStillMax) - still; left > 0) {
      again = std::min(again, left);
      continue;
    }
    set_lead(replica, kNoLead);
    const bool stopped = still >= (silence(i, now) >= kSilent ? stall : kStuck);
    const bool in_the_way = limit(replica, front) <= front.next;
    if (in_the_way && stopped && dispensable(i, front, now)) leave_behind(replica);
  }
  return again;
}

/// Whether no state is lost with it. One that nobody could give its own again is given longer.
bool Credit::dispensable(std::uint32_t learner, const Front& front, Nanos now) const {
  const Replica& replica = replicas_[learner];
  if (acceptor_.storage().keeps_all() || replica.said == Said::kLacks) return true;
  return others_have(configuration_, learner, now - replica.moved < kStuck, [&](std::uint32_t i) {
    const bool fresh = now - replicas_[i].reported <= kFresh;
    return fresh && place(i) > place(learner) && holds(i, front, now);
  });
}

bool Credit::holds(std::uint32_t learner, const Front& front, Nanos now) const {
  const Replica& replica = replicas_[learner];
  if (!replica.counts || replica.said != Said::kHolds || lost(place(learner))) return false;
  return silence(learner, now) < (place(learner) < front.decided_below ? kSilent : kSilentIdle);
}

bool Credit::held_elsewhere(std::uint32_t learner, bool alike, const Front& front,
                            Nanos now) const {
  return others_have(configuration_, learner, alike, [&](std::uint32_t i) {
    return holds(i, front, now) &&
           (!acceptor_.storage().keeps_all() || acceptor_.storage().retention().can_restart(i));
  });
}

Instance Credit::limit(const Replica& replica, const Front& front) const {
  if (replica.is_optional || !replica.counts) return kUnlimited;
  const Instance from = replica.place.below();
  // What was proposed before went as far as it was let.
  const Instance kept = front.recovering ? acceptor_.window().kept_for_changes(from)
                                         : acceptor_.window().kept_until(from);
  return replica.lead == kNoLead ? kept : std::min(kept, from + replica.lead);
}

Instance Credit::below(const Front& front, NodeId leaving) const {
  Instance lowest = kUnlimited;
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    if (configuration_.learners[i].id == leaving) continue;
    lowest = std::min(lowest, limit(replicas_[i], front));
  }
  return lowest;
}

Instance Credit::changes_below(NodeId leaving) const {
  Instance lowest = kUnlimited;
  for (std::uint32_t i = 0; i < configuration_.learners.size() && !acceptor_.storage().keeps_all();
       ++i) {
    if (configuration_.learners[i].id == leaving || !replicas_[i].counts) continue;
    lowest = std::min(lowest, acceptor_.window().kept_for_changes(place(i)));
  }
  return lowest;
}

}  // namespace annulus::consensus
