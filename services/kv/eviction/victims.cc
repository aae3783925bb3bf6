#include "services/kv/eviction/victims.h"

#include "services/redis/notifications/key_events.h"

namespace annulus::statemachine::kv {
namespace {

/// If hashes collide, the name decides, because the order of slots differs between replicas.
const KvEntry* find_victim(const KvTable& table, const Victim& victim) {
  const EvictionPolicy policy = policy_of(table, class_of(victim.locator));
  const KvEntry* found = nullptr;
  for_each_match(table, victim.locator, [&](KvSegment& segment, const KvSegment::Slot& slot) {
    const KvEntry& entry = *segment.entry(slot);
    if (entry.hash != victim.content_hash && !DEFECT(kChangedVictimEvicted)) return;
    if (!is_evictable(policy, segment, entry)) return;
    if (found == nullptr || as_text(entry.key_span()) < as_text(found->key_span())) found = &entry;
  });
  return found;
}

}  // namespace

void remove_victims(KvTable& table, KvTable::Owner& owner, std::span<const Victim> victims,
                    const KeyClasses& classes, redis::EventMask events) {
  for_each_prefetched(table, victims, &Victim::locator, classes, [&](const Victim& victim) {
    const KvEntry* const entry = find_victim(table, victim);
    if (entry == nullptr) return;
    const std::uint32_t key_class = class_of(victim.locator);
    const KvClassClock& clock = table.clocks()[key_class];
    const Bytes key = entry->key_span();
    if (entry->expired(clock.now) && !entry->ends_with_fields()) {
      redis::output_expired(owner, events, key, key_class);
    } else {
      table.removals().count_evicted(key_class);
      if (clock.eviction.raises_events()) redis::output_evicted(owner, events, key, key_class);
    }
    table.remove(owner, table.locate(table.place_hash(key)), key);
  });
}

}  // namespace annulus::statemachine::kv
