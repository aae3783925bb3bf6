#include "services/kv/table/earliest_sweep.h"

#include <algorithm>
#include <array>
#include <utility>

#include "services/kv/collections/expired_fields.h"
#include "services/kv/eviction/victims.h"
#include "services/kv/table/kv_garbage.h"

namespace annulus::statemachine::kv {
namespace {

/// Removing some fields of a hash counts as this many removals of entries.
constexpr std::uint32_t kRemovalsPerHash = 4;

/// What the sweep of one class may do at one tick, in removals.
struct SweepStep {
  /// With a backlog in every class, a tick removes about a thousand entries.
  static constexpr std::uint32_t kRemovalsLeast = 4;
  /// A class with no more than this is swept completely.
  static constexpr std::uint32_t kSmallClass = 32;
  /// Hash tags can put most keys into one class, whose backlog must not take for ever.
  static constexpr std::uint32_t kShareOfClass = 2'048;
  /// A tick answers only this share of the growth, which spreads a burst of writes over several.
  static constexpr std::uint32_t kShareOfGrowth = 4;
  /// This bounds the pause if a huge number of writes had no tick between them.
  static constexpr std::uint32_t kRemovalsMax = 65'536;

  /// `baseline` is KvClassClock::sweep_baseline.
  static SweepStep of(std::uint32_t removable, std::uint32_t baseline) {
    if (removable <= kSmallClass) return {removable, 0};
    const std::uint32_t growth = removable - std::min(removable, baseline);
    const std::uint32_t answered =
        std::min((growth + kShareOfGrowth - 1) / kShareOfGrowth, kRemovalsMax);
    return {kRemovalsLeast + removable / kShareOfClass + answered, growth - answered};
  }

  std::uint32_t removals = 0;
  std::uint32_t growth_left = 0;  // for later ticks
};

/// Collects deadlines whose entries are about to be removed, and lets their cache misses overlap.
class RemovalPrefetcher {
 public:
  static constexpr std::size_t kCountMax = 32;

  explicit RemovalPrefetcher(const KvTable& table) : table_(table) {}

  std::size_t room() const { return kCountMax - count_; }
  /// Takes the first deadlines, up to `count_max` or until it is full. Returns how many.
  std::size_t add(std::span<const Deadline> deadlines, std::size_t count_max) {
    const std::size_t count = std::min({deadlines.size(), count_max, room()});
    for (const Deadline& deadline : deadlines.first(count)) {
      const KvTable::Probe& probe = probes_[count_++] = table_.locate(deadline.locator);
      KvIndex::prefetch_bucket(probe);
      dataplane::prefetch_to_write(&probe.segment->common);
      dataplane::prefetch_to_write(&probe.segment->heap);
    }
    return count;
  }
  /// An entry's expiry time lies at its end, which only its head tells.
  void finish() {
    std::array<const std::byte*, kCountMax> heads;  // NOLINT(*-member-init): it is written first
    for (std::size_t i = 0; i < count_; ++i) {
      heads[i] = KvIndex::prefetch_head(probes_[i]);
      if (heads[i] != nullptr) dataplane::prefetch_to_read(heads[i] + kEntryBytesMin - 1);
    }
    for (const std::byte* const head : std::span(heads).first(std::exchange(count_, 0))) {
      if (head == nullptr) continue;
      dataplane::prefetch_to_read(head + entry_bytes(*reinterpret_cast<const KvEntry*>(head)) - 1);
    }
  }

 private:
  const KvTable& table_;
  std::array<KvTable::Probe, kCountMax> probes_;
  std::size_t count_ = 0;
};

class EarliestSweeper {
 public:
  EarliestSweeper(KvTable& table, KvTable::Owner& owner, const SweepOptions& options)
      : table_(table), owner_(owner), options_(options) {}

  /// Returns true if one of the classes has expired entries or fields left.
  bool sweep(std::uint32_t first_class, std::uint32_t class_next);

 private:
  struct Found {
    KvSegment* segment = nullptr;
    KvSegment::Slot slot;

    const KvEntry& entry() const { return *segment->entry(slot); }
  };

  /// What it would take to sweep every entry of the class that expires, or has fields that do.
  std::uint32_t removable(std::uint32_t key_class) const {
    return table_.directory().state(key_class).expiring +
           kRemovalsPerHash * table_.directory().timed_hashes(key_class);
  }
  SweepStep step_of(std::uint32_t key_class) const {
    return SweepStep::of(removable(key_class), table_.clocks()[key_class].sweep_baseline);
  }
  std::span<const Deadline> due(std::uint32_t key_class) const {
    return table_.expiries().due(key_class, table_.clocks()[key_class].now);
  }
  void sweep_class(std::uint32_t key_class, std::int64_t removals, std::size_t prefetched);
  Found find(Deadline deadline) const;
  void remove(const Found& found, std::uint64_t locator);
  bool remove_fields(const KvEntry& entry, std::uint32_t key_class);

  KvTable& table_;
  KvTable::Owner& owner_;
  const SweepOptions& options_;
  RemovalPrefetcher prefetcher_{table_};
};

/// A class has only a few removals, so several classes are prefetched together. The removals still
/// go class by class, because the order of their events must not depend on the number of workers.
bool EarliestSweeper::sweep(std::uint32_t first_class, std::uint32_t class_next) {
  std::array<std::uint8_t, kKeyClasses> prefetched{};
  std::uint32_t prefetched_next = first_class;
  bool has_more = false;
  for (std::uint32_t c = first_class; c < class_next; ++c) {
    if (c == prefetched_next) {
      for (; prefetched_next < class_next && prefetcher_.room() != 0; ++prefetched_next) {
        const std::span<const Deadline> deadlines = due(prefetched_next);
        if (deadlines.empty()) continue;
        prefetched[prefetched_next] = static_cast<std::uint8_t>(
            prefetcher_.add(deadlines, step_of(prefetched_next).removals));
      }
      prefetcher_.finish();
    }
    const SweepStep step = step_of(c);
    if (prefetched[c] != 0) {
      sweep_class(c, step.removals, prefetched[c]);
      has_more = has_more || !due(c).empty();
    }
    const std::uint32_t left = removable(c);
    table_.clocks().set_sweep_baseline(c, left - std::min(left, step.growth_left));
  }
  return has_more;
}

void EarliestSweeper::sweep_class(std::uint32_t key_class, std::int64_t removals,
                                  std::size_t prefetched) {
  for (; removals > 0; --prefetched) {
    const std::span<const Deadline> deadlines = due(key_class);
    if (deadlines.empty()) return;
    if (prefetched == 0) {
      prefetched = prefetcher_.add(deadlines, static_cast<std::size_t>(removals));
      prefetcher_.finish();
    }
    const Found found = find(deadlines[0]);
    if (found.entry().expired(table_.clocks()[key_class].now)) {
      remove(found, deadlines[0].locator);
      --removals;
    } else {
      // A hash with a backlog is still the earliest, and has had its share for this tick.
      if (remove_fields(found.entry(), key_class)) return;
      removals -= kRemovalsPerHash;
    }
  }
}

/// If several entries have the same deadline, it takes the one with the smallest key.
EarliestSweeper::Found EarliestSweeper::find(Deadline deadline) const {
  Found found;
  for_each_match(table_, deadline.locator, [&](KvSegment& segment, const KvSegment::Slot& slot) {
    const KvEntry& entry = *segment.entry(slot);
    if (Deadline::of(class_of(deadline.locator), entry, tag_of(deadline.locator)) == deadline &&
        !segment.is_flushed(entry) &&
        (!found.slot || as_text(entry.key_span()) < as_text(found.entry().key_span()))) {
      found = {&segment, slot};
    }
  });
  CHECK(found.segment != nullptr);
  return found;
}

void EarliestSweeper::remove(const Found& found, std::uint64_t locator) {
  DCHECK(owner_.undo == nullptr);  // A tick has no inverse.
  options_.report_removal(class_of(locator), found.entry());
  table_.remove_slot(owner_, *found.segment, found.slot);
  KvTable::Probe probe = table_.locate(locator);
  // Of several segments with the same start, locate() finds the last.
  const std::span<const Place> places = table_.directory().places(class_of(locator));
  while (probe.segment != found.segment) probe.segment = &table_.index().at(places[--probe.index]);
  table_.index().merge_around(owner_, probe);
}

/// Returns true if the hash has expired fields left.
bool EarliestSweeper::remove_fields(const KvEntry& entry, std::uint32_t key_class) {
  // The event comes first, because the change moves the entry and its key.
  if (options_.on_fields_expired) options_.on_fields_expired(key_class, entry.key_span(), false);
  std::int64_t cost = 0;
  return sweep_expired_fields(table_, owner_, entry, cost);
}

}  // namespace

bool sweep_earliest(KvTable& table, KvTable::Owner& owner, const KeyClasses& classes,
                    const SweepOptions& options) {
  collect_garbage(table, owner, classes);
  return EarliestSweeper(table, owner, options)
      .sweep(classes.first, std::min(classes.last, kKeyClasses - 1) + 1);
}

}  // namespace annulus::statemachine::kv
