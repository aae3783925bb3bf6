// Moves or copies the value and the expiry time of a key of any type to another key.
#pragma once

#include <cstdint>

#include "services/redis/keyspace.h"

namespace annulus::statemachine::kv::redis {

/// Returns null if the key is absent. It closes all open collections first. The entry is valid
/// until any key is written or removed.
const KvEntry* find_entry(Keyspace& keys, const Key& key);

/// Moves all items and the expiry time to an empty collection of another key, and commits both.
void move_items(Collection& source, Collection& target);

// In the following functions `from` exists, `to` is another key, and what `to` had is removed. They
// close all open collections.
/// The state grows by the weight of `from`, and by as much as move_key() would add.
void copy_key(Keyspace& keys, const Key& from, const Key& to);
/// The state grows by the size of the new name and kMoveGrowth at most. It copies neither the
/// pieces of a long string nor the items of a large collection.
void move_key(Keyspace& keys, const Key& from, const Key& to);
constexpr std::uint32_t kMoveGrowth = kMarkedPrefixBytes + kGranuleBytes;

}  // namespace annulus::statemachine::kv::redis
