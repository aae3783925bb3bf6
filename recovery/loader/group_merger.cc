#include "recovery/loader/group_merger.h"

#include <algorithm>
#include <utility>

namespace annulus::recovery {
namespace {

using consensus::Instance;
using statemachine::StorageLink;

constexpr Instance kForever{~std::uint64_t{0}};
constexpr Nanos kMergeRetryEvery = 2 * kMillisecond;
/// A giver may have written a damaged unit anew by then.
constexpr Nanos kRefreshGiversAfter = kSecond;

}  // namespace

/// The givers execute nothing after the merge, so each of their roots from there on stays valid for
/// ever, and any of them can stand in for another. A unit that one of them lacks is empty.
std::vector<Source*> GroupMerger::frozen_sources(Nanos now) {
  std::vector<Source*> sources;
  for (std::size_t i = 0; i < givers_.all().size(); ++i) {
    if (!givers_.is_peer(i)) continue;
    Peer& giver = givers_.all()[i];
    sources.push_back(&giver.source());
    Catalog* const root = giver.catalog();
    if (root == nullptr || root->through == kForever) continue;
    if (root->through < merged_at_) {
      giver.forget(now);
      continue;
    }
    if (stage_ == Stage::kAsking) offer(*root);
    root->through = kForever;
    for (StoredUnit& unit : root->units) unit.is_stored = true;
  }
  return sources;
}

void GroupMerger::offer(const Catalog& root) {
  link_.root = root.to_load(false);
  link_.old_below.store(0, std::memory_order_relaxed);
  link_.need.store(StorageLink::Need::kOffered);
  stage_ = Stage::kOffered;
}

Nanos GroupMerger::load(std::vector<Source*> sources, Nanos now) {
  const StorageLink::Phase phase = link_.phase.load(std::memory_order_acquire);
  if (phase == StorageLink::Phase::kRefused) {
    failure_ = "its state does not fit this replica with the partitions that it is to take: " +
               link_.refusal;
    return kNever;
  }
  if (std::exchange(stage_, Stage::kLoading) == Stage::kOffered) {
    Catalog taken(link_.units.count());
    taken.through = kForever;
    for (std::uint32_t unit = 0; unit < link_.units.count(); ++unit) {
      taken.units[unit].is_stored = link_.root.units[unit].is_stored;
    }
    Source origin{.catalog = &taken};
    loader_.begin(origin, std::move(sources), kRecoveryModes[0]);
  } else if (!loader_.stuck_units().empty() && now >= retry_at_) {
    retry_at_ = now + kMergeRetryEvery;
    loader_.retry(std::move(sources));
  }
  const Nanos deadline = loader_.poll(now, false);
  const bool is_stuck = !loader_.stuck_units().empty() && !loader_.has_other_work();
  refresh_at_ = is_stuck ? std::min(refresh_at_, now + kRefreshGiversAfter) : kNever;
  if (now >= refresh_at_) {
    refresh_at_ = kNever;
    givers_.forget(now);
  }
  loader_.counters()[LoaderCounter::kClassesMissing].set(loader_.units_left());
  if (!loader_.is_complete()) return deadline;
  if (phase == StorageLink::Phase::kRunning) abandon();
  return now;
}

void GroupMerger::abandon() {
  if (std::exchange(stage_, Stage::kIdle) == Stage::kIdle) return;
  loader_.stop();
  givers_.forget(0);
}

Nanos GroupMerger::tick(Nanos now, consensus::Effects& effects, bool heard) {
  const StorageLink::Need need = link_.need.load();
  if (stage_ == Stage::kIdle) {
    if (need != StorageLink::Need::kGiversRoot) return kNever;
    merged_at_ = link_.merged_at;
    stage_ = Stage::kAsking;
  }
  if (is_hopeless()) return now;
  const bool is_taken = stage_ == Stage::kLoading ||
                        (stage_ == Stage::kOffered && need != StorageLink::Need::kOffered);
  std::vector<Source*> sources = frozen_sources(now);
  const Nanos deadline = is_taken ? load(std::move(sources), now) : kNever;
  if (stage_ == Stage::kIdle) return now;
  return std::min({deadline, givers_.tick(Peer::Wish{merged_at_, merged_at_}, now, effects, heard),
                   stage_ == Stage::kOffered ? now : now + kMergeRetryEvery});
}

}  // namespace annulus::recovery
