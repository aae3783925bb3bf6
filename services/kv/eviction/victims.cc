#include "services/kv/eviction/victims.h"

namespace annulus::statemachine::kv {

/// If hashes collide, the name decides, because the order of slots differs between replicas.
const KvEntry* find_victim(const KvTable& table, const Victim& victim) {
  const EvictionPolicy policy = policy_of(table, class_of(victim.locator));
  const KvEntry* found = nullptr;
  for_each_match(table, victim.locator, [&](KvSegment& segment, const KvSegment::Slot& slot) {
    const KvEntry& entry = *segment.entry(slot);
    if (entry.hash != victim.content_hash) return;
    if (!is_evictable(policy, segment, entry)) return;
    if (found == nullptr || as_text(entry.key_span()) < as_text(found->key_span())) found = &entry;
  });
  return found;
}

}  // namespace annulus::statemachine::kv
