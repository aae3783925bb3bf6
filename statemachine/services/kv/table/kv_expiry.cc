// The table's ordered clock, and how entries that have ended are removed.
//
// What a state holds has to be the same on all replicas, whatever their segments look like, and
// whichever key classes they have already. So which entries go with an advance of the clock follows
// from the content of each class: all that have ended within a stretch of its positions, which is
// the shorter the more it holds, and the next one with the next advance.
#include <algorithm>

#include "statemachine/services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {

namespace {
/// What one advance looks at of each class, about: together a fraction of a millisecond's work.
constexpr std::uint32_t kSweptEntries = 64;
/// Changes are counted for so long after somebody wanted it.
constexpr std::uint64_t kWatchedMs = 60'000;
/// The store files the table's clock segment under this number, so that no class's image has it.
constexpr std::uint32_t kOutsideClasses = kKeyClasses;
}  // namespace

/// Copies the main clock into the clock segment, which it creates if there is none.
void KvTable::store_clock() {
  const KvClassClock& clock = clocks_[main_clock_class_];
  if (clock_ == nullptr) {
    if (clock == KvClassClock{}) return;
    clock_ = reinterpret_cast<KvClock*>(segments_.at(create(kOutsideClasses)));
    clock_->common.key_class = kClockClass;
    clock_->kind = KvSegmentKind::kClock;
  }
  clock_->stored = KvStoredClock::of(clock);
  clock_->common.used_bytes = clock_->bytes();
}

void KvTable::complete_clock_segment() {
  store_clock();
  if (clocks_[main_clock_class_].watched_until == 0) return;
  std::ranges::copy(shared_counts_, clock_->shared_counts());
}

/// An installed segment is filed under the class that its header names, unlike the table's own.
bool KvTable::is_own_clock(SegmentId id) const {
  return segments_.key_class(id) == kOutsideClasses && at(id).common.key_class == kClockClass;
}

/// Sets all clocks and shared counts from the clock segment that rebuild() found, if any.
void KvTable::adopt_clock(std::optional<SegmentId> id) {
  if (id && is_own_clock(*id)) return;  // the state was not replaced
  clock_ = nullptr;
  clocks_.fill({});
  if (!id) return;
  auto& installed = *reinterpret_cast<KvClock*>(segments_.at(*id));
  clocks_.fill(installed.stored.get());
  if (installed.stored.watched_until != 0) {
    std::copy_n(installed.shared_counts(), kKeyClasses, shared_counts_.begin());
  }
  segments_.destroy(*id);
  complete_clock_segment();
}

void KvTable::advance(std::uint64_t now, const KeyClasses& classes, bool watch) {
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    KvClassClock& clock = clocks_[c];
    const std::uint64_t before = clock.now;
    clock.now = std::max({before, now, std::uint64_t{1}});
    ++clock.turns;
    if (!watch && !watched_[c]) continue;
    if (clock.watched_until < clock.now) clock.watched_until = 0;
    if (watch) {
      if (clock.watched_until == 0) restart_shared_counts(c);
      clock.watched_until = clock.now + kWatchedMs;
    }
    if (watch_tables_[c] != nullptr &&
        before / KvWatchTable::kPeriodMs != clock.now / KvWatchTable::kPeriodMs) {
      mutable_watch_table(c).begin_period(directory_.state(c).hash);
    }
    update_watched(c);
  }
  if (classes.has(main_clock_class_)) store_clock();
}

void KvTable::set_offset(std::int64_t offset, const KeyClasses& classes) {
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    clocks_[c].offset = offset;
  }
  if (classes.has(main_clock_class_)) store_clock();
}

void KvTable::restart_shared_counts(std::uint32_t key_class) {
  shared_counts_[key_class] = {};
  KvClassClock& clock = clocks_[key_class];
  clock.watched_since = std::max(clock.now, clock.watched_since + 1);
}

void KvTable::sweep(Owner& owner, const KeyClasses& classes) {
  trees_.collect(classes);
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    const KvClass& key_class = directory_.state(c);
    if (key_class.expiring == 0) continue;
    const std::uint64_t parts = key_class.entries / kSweptEntries + 1;
    const std::uint64_t width = (std::uint64_t{1} << 32) / parts;
    const std::uint64_t part = clocks_[c].turns % parts;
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

/// Removes expired entries from one segment. Returns true if it removed any.
bool KvTable::sweep(Owner& owner, std::uint32_t class_index, KvSegment& segment,
                    std::uint32_t first, std::uint32_t last) {
  const std::uint64_t now = clocks_[class_index].now;
  if (segment.expiry_first == kNoExpiry || segment.expiry_first > now) return false;
  const std::uint32_t before = segment.entry_count;
  before_change(&segment);
  segment.expiry_first = kNoExpiry;
  segment.for_each_slot([&](const KvSegment::Slot& slot, const KvEntry& entry) {
    if (entry.expired(now) && entry.position >= first && entry.position <= last) {
      take_out(owner, class_index, segment, slot);
    } else {
      segment.note_expiry(entry.expiry());
    }
  });
  return segment.entry_count != before;
}

}  // namespace annulus::statemachine::kv
