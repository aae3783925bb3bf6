#include "recovery/loader/group_merger.h"

#include <algorithm>
#include <utility>

namespace annulus::recovery {
namespace {

using consensus::Instance;
using statemachine::StorageLink;

constexpr Instance kForever{~std::uint64_t{0}};
constexpr Nanos kMergeRetryEvery = 2 * kMillisecond;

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

void GroupMerger::load(std::vector<Source*> sources, Nanos now) {
  const StorageLink::Phase phase = link_.phase.load(std::memory_order_relaxed);
  if (phase == StorageLink::Phase::kRefused) {
    failure_ = "its state does not fit this replica with the partitions that it is to take: " +
               link_.refusal;
    return;
  }
  if (std::exchange(stage_, Stage::kLoading) == Stage::kOffered) {
    Catalog taken(link_.units.count());
    taken.through = kForever;
    for (std::uint32_t unit = 0; unit < link_.units.count(); ++unit) {
      taken.units[unit].is_stored = link_.root.units[unit].is_stored;
    }
    Source origin{.catalog = &taken};
    loader_.begin(origin, std::move(sources));
  } else if (!loader_.stuck_units().empty() && now >= retry_at_) {
    retry_at_ = now + kMergeRetryEvery;
    loader_.retry(std::move(sources));
  }
  loader_.poll(now, false);
  if (loader_.is_complete() && phase == StorageLink::Phase::kRunning) abandon(now);
}

bool GroupMerger::abandon(Nanos now) {
  if (std::exchange(stage_, Stage::kIdle) != Stage::kIdle) {
    loader_.stop();
    givers_.forget(now);
  }
  if (!loader_.is_idle()) loader_.poll(now, false);
  return loader_.is_idle() && link_.need.load() != StorageLink::Need::kOffered;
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
  if (is_taken) load(std::move(sources), now);
  if (stage_ == Stage::kIdle) return now;
  const Nanos deadline = givers_.tick(Peer::Wish{merged_at_, merged_at_}, now, effects, heard);
  const bool is_waiting =
      stage_ == Stage::kAsking ||
      (stage_ == Stage::kLoading && !loader_.stuck_units().empty() && !loader_.has_other_work());
  return is_waiting ? std::min(deadline, now + kMergeRetryEvery) : now;
}

}  // namespace annulus::recovery
