// Says which entries may be evicted, finds entries by their locators, and removes victims. All of
// it depends on the replicated state alone.
#pragma once

#include <algorithm>
#include <array>
#include <bit>
#include <cstdint>
#include <span>

#include "services/kv/eviction/eviction_protocol.h"
#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {

inline EvictionPolicy policy_of(const KvTable& table, std::uint32_t key_class) {
  return table.clocks()[key_class].eviction.policy();
}

/// So much is kept free, so that workers share batches and writes do not meet the limit.
inline std::int64_t eviction_margin(const KvTable& table) {
  return std::min<std::int64_t>(table.limit() / 16, 64 << 20);
}

/// An upper bound on the number of entries of a class that may be evicted.
inline std::uint32_t evictable_count(const KvTable& table, std::uint32_t key_class) {
  const EvictionPolicy policy = policy_of(table, key_class);
  if (policy == EvictionPolicy::kNone) return 0;
  const KvClass& state = table.directory().state(key_class);
  return covers_all_keys(policy) ? state.entries : state.expiring;
}
inline bool may_have_evictable(EvictionPolicy policy, const KvSegment& segment) {
  return covers_all_keys(policy) || segment.expiry_first != kNoExpiry;
}
inline bool is_evictable(EvictionPolicy policy, const KvSegment& segment, const KvEntry& entry) {
  return policy != EvictionPolicy::kNone && (covers_all_keys(policy) || entry.expires()) &&
         space_of(as_text(entry.key_span())) != kInternalSpace && !segment.is_flushed(entry);
}

inline Victim victim_of(std::uint32_t key_class, const KvEntry& entry, std::uint16_t tag) {
  return {std::uint64_t{key_class} << 56U | std::uint64_t{entry.position} << 24U | tag, entry.hash};
}

/// Calls `visit(segment, slot)` for each entry that a locator matches, even a flushed one.
template <typename Visit>
void for_each_match(const KvTable& table, std::uint64_t locator, const Visit& visit) {
  const KvTable::Probe probe = table.locate(locator);
  if (probe.segment == nullptr) return;
  const std::span<const Place> places = table.directory().places(class_of(locator));
  for (std::uint32_t i = probe.index;; --i) {
    KvSegment& segment = table.index().at(places[i]);
    const std::uint32_t buckets = buckets_of(places[i]);
    const std::uint32_t home = KvSegment::home_of(position_of(locator), tag_of(locator), buckets);
    for (std::uint32_t at = home; at <= home + segment.buckets()[home].reach; ++at) {
      KvBucket& bucket = segment.buckets()[at < buckets ? at : at - buckets];
      for (std::uint32_t mask = bucket.match(tag_of(locator)); mask != 0; mask &= mask - 1) {
        const KvSegment::Slot slot{&bucket, static_cast<std::uint32_t>(std::countr_zero(mask))};
        if (segment.entry(slot)->position == position_of(locator)) visit(segment, slot);
      }
    }
    // Segments with the same start share the keys of that one position.
    if (i == 0 || start_of(places[i - 1]) != start_of(places[i])) return;
  }
}

/// Calls `visit(item)` for the items whose locators are in `classes`, and overlaps cache misses.
template <typename Item, typename Visit>
void for_each_prefetched(const KvTable& table, std::span<const Item> items, u64le Item::*locator,
                         const KeyClasses& classes, const Visit& visit) {
  std::array<KvTable::Probe, 32> probes;
  while (!items.empty()) {
    const std::size_t count = std::min(items.size(), probes.size());
    for (std::size_t i = 0; i < count; ++i) {
      const std::uint64_t hash = items[i].*locator;
      probes[i] = classes.has(class_of(hash)) ? table.locate(hash) : KvTable::Probe{};
      KvIndex::prefetch_bucket(probes[i]);
    }
    for (std::size_t i = 0; i < count; ++i) KvIndex::prefetch_entry(probes[i], kEntryBytesMin);
    for (std::size_t i = 0; i < count; ++i) {
      if (probes[i].segment != nullptr) visit(items[i]);
    }
    items = items.subspan(count);
  }
}

/// Returns null unless the victim is unchanged and may be evicted.
const KvEntry* find_victim(const KvTable& table, const Victim& victim);

/// Removes those victims in `classes` that find_victim() finds. For each one that raises an event,
/// it first calls `report(key, key_class, has_expired)`.
template <typename Report>
void remove_victims(KvTable& table, KvTable::Owner& owner, std::span<const Victim> victims,
                    const KeyClasses& classes, const Report& report) {
  for_each_prefetched(table, victims, &Victim::locator, classes, [&](const Victim& victim) {
    const KvEntry* const entry = find_victim(table, victim);
    if (entry == nullptr) return;
    const std::uint32_t key_class = class_of(victim.locator);
    const KvClassClock& clock = table.clocks()[key_class];
    const Bytes key = entry->key_span();
    if (entry->expired(clock.now) && !entry->ends_with_fields()) {
      report(key, key_class, true);
    } else {
      table.removals().count_evicted(key_class);
      if (clock.eviction.raises_events()) report(key, key_class, false);
    }
    table.remove(owner, table.locate(table.place_hash(key)), key);
  });
}

}  // namespace annulus::statemachine::kv
