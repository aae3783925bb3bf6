// The table's ordered clock, and how entries that have ended are removed.
//
// What a state holds has to be the same on all replicas, whatever their segments look like, and
// whichever key classes they have already. So which entries go with an advance of the clock follows
// from the content of each class: all that have ended within a stretch of its positions, which is
// the shorter the more it holds, and the next one with the next advance.
#include <algorithm>

#include "statemachine/services/kv/kv_table.h"

namespace annulus::statemachine::kv {

namespace {
/// What one advance looks at of each class, about: together a fraction of a millisecond's work.
constexpr std::uint32_t kSweptEntries = 64;
/// Changes are counted for so long after somebody wanted it.
constexpr std::uint64_t kWatchedMs = 60'000;
}  // namespace

KvClock* KvTable::create_clock() {
  const std::optional<SegmentId> id = segments_.create(kClockClass);
  CHECK(id && "the limit bounds the segments: see segments_max()");
  auto* const clock = reinterpret_cast<KvClock*>(segments_.at(*id));
  clock->kind = KvSegmentKind::kClock;
  clock->common.used_bytes = sizeof(KvClock);
  return clock;
}

bool KvTable::adopt_clock(SegmentId id) {
  if (clock_ != nullptr) return false;
  clock_ = reinterpret_cast<KvClock*>(segments_.at(id));
  moment_ = {clock_->now, clock_->turns};
  offset_ = static_cast<std::int64_t>(clock_->offset.get());
  if (clock_->watched_until != 0) changes_ = &clock_->changes();
  directory_.state(kClockClass).hash += clock_->hash();
  return true;
}

void KvTable::clear() {
  const KvClock before = clock_ == nullptr ? KvClock{} : *clock_;
  segments_.clear();
  directory_.clear();
  if (clock_ == nullptr) return;
  clock_ = create_clock();
  clock_->now = moment_.time;
  clock_->turns = moment_.turn;
  clock_->offset = before.offset;
  clock_->watched_since = before.watched_since;
  if (changes_ != nullptr) {
    changes_ = nullptr;  // they are counted anew, so that whoever watches sees a change
    count_changes(true);
    clock_->watched_until = before.watched_until;
  }
  directory_.state(kClockClass).hash += clock_->hash();
}

void KvTable::advance(Owner& owner, std::uint64_t now, const KeyClasses& classes, bool watch) {
  moment_.time = std::max({moment_.time, now, std::uint64_t{1}});
  ++moment_.turn;
  if (clock_ == nullptr) {
    clock_ = create_clock();
  } else {
    directory_.state(kClockClass).hash.sum -= clock_->hash().sum;
  }
  clock_->now = moment_.time;
  clock_->turns = moment_.turn;
  count_changes(watch);
  directory_.state(kClockClass).hash += clock_->hash();
  sweep(owner, classes);
}

void KvTable::set_offset(std::int64_t offset) {
  if (clock_ == nullptr) clock_ = create_clock();
  ContentHash& hash = directory_.state(kClockClass).hash;
  hash.sum -= clock_->hash().sum;
  offset_ = offset;
  clock_->offset = static_cast<std::uint64_t>(offset);
  hash += clock_->hash();
}

/// Begins, goes on or ends to count changes.
void KvTable::count_changes(bool watch) {
  if (changes_ != nullptr && clock_->watched_until < moment_.time) {
    changes_ = nullptr;
    clock_->watched_until = 0;
  }
  if (watch) {
    if (changes_ == nullptr) {
      changes_ = &clock_->changes();
      changes_->fill(0);
      clock_->watched_since = std::max(moment_.time, clock_->watched_since + 1);
    }
    clock_->watched_until = moment_.time + kWatchedMs;
  }
  clock_->common.used_bytes = clock_->bytes();
}

KvVersion KvTable::version_of(const Probe& probe, Bytes key) const {
  if (changes_ == nullptr) return {0, 0};
  const std::uint64_t changes = (*changes_)[probe.hash >> (64 - KvClock::kCountBits)];
  return {clock_->watched_since, 2 * changes + (find(probe, key) == nullptr ? 0 : 1)};
}

void KvTable::sweep(Owner& owner, const KeyClasses& classes) {
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    const KvClass& key_class = directory_.state(c);
    if (key_class.expiring == 0) continue;
    const std::uint64_t parts = key_class.entries / kSweptEntries + 1;
    const std::uint64_t width = (std::uint64_t{1} << 32) / parts;
    const std::uint64_t part = moment_.turn % parts;
    const std::uint64_t end = part + 1 == parts ? std::uint64_t{1} << 32 : (part + 1) * width;
    sweep(owner, c, static_cast<std::uint32_t>(part * width), static_cast<std::uint32_t>(end - 1));
  }
}

/// Removes what has ended within a closed range of a class's positions.
void KvTable::sweep(Owner& owner, std::uint32_t class_index, std::uint32_t first,
                    std::uint32_t last) {
  std::uint32_t begin = 0;
  const std::uint64_t hash = std::uint64_t{class_index} << 56 | std::uint64_t{first} << 24;
  if (directory_.find(hash, begin) == kNoPlace) return;
  const auto start = [&](std::uint32_t i) { return start_of(places(class_index)[i]); };
  while (begin > 0 && start(begin - 1) == start(begin)) --begin;  // siblings
  std::uint32_t end = begin;
  bool any = false;
  for (; end < places(class_index).size() && start(end) <= last; ++end) {
    any |= sweep(owner, class_index, at(places(class_index)[end]), first, last);
  }
  if (!any) return;
  for (std::uint32_t i = end; i-- > (begin == 0 ? 0 : begin - 1);) {
    if (!merge(class_index, i)) continue;
    ++owner.version;
    ++owner.changes.merged;
  }
}

/// The same within one segment. Whether there was anything to remove.
bool KvTable::sweep(Owner& owner, std::uint32_t class_index, KvSegment& segment,
                    std::uint32_t first, std::uint32_t last) {
  if (segment.expiry_first == kNoExpiry || segment.expiry_first > moment_.time) return false;
  const std::uint32_t before = segment.entry_count;
  segment.expiry_first = kNoExpiry;
  segment.for_each_slot([&](const KvSegment::Slot& slot, const KvEntry& entry) {
    if (entry.expired(moment_.time) && entry.position >= first && entry.position <= last) {
      take_out(owner, class_index, segment, slot);
    } else {
      segment.note_expiry(entry.expiry());
    }
  });
  return segment.entry_count != before;
}

std::uint64_t KvTable::count_expiring() const {
  std::uint64_t sum = 0;
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) sum += directory_.state(c).expiring;
  return sum;
}

}  // namespace annulus::statemachine::kv
