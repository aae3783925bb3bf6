// For the files that implement the executor: a walk over the items of one command.
#pragma once

#include <array>

#include "statemachine/services/kv/kv_executor.h"

namespace annulus::statemachine::kv {

/// Calls `visit(key, value, probe)` for the items in order, until it returns false. Looks up
/// several ahead.
template <typename Visit>
void KvExecutor::for_each_item(const KvCommand& command, Visit&& visit) {
  constexpr std::uint32_t kGroup = 32;
  struct Located {
    Bytes key;
    Bytes value;
    KvTable::Probe probe;
  };
  std::array<Located, kGroup> items;
  ItemReader reader(command);
  for (std::uint32_t size = kGroup; size == kGroup;) {
    size = 0;
    while (size < kGroup && reader.next(items[size].key, items[size].value)) {
      const std::uint64_t hash = table_.place_hash(items[size].key);
      if (!classes_.has(class_of(hash))) continue;
      items[size].probe = table_.locate(hash);
      KvIndex::prefetch_bucket(items[size].probe);
      ++size;
    }
    for (std::uint32_t i = 0; i < size; ++i) {
      KvIndex::prefetch_entry(items[i].probe,
                              entry_bytes(items[i].key.size(), items[i].value.size(), 0));
    }
    const std::uint64_t version = owner_.version;
    for (std::uint32_t i = 0; i < size; ++i) {
      Located& item = items[i];
      if (version != owner_.version) item.probe = table_.locate(item.probe.hash);
      if (!visit(item.key, item.value, item.probe)) return;
    }
  }
}

}  // namespace annulus::statemachine::kv
