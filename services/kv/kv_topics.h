// The topics of the key-value service's hints. It raises the topic of a key whenever a collection
// there is written, replaced or removed, and kEveryTopic when it removes all keys.
#pragma once

#include <cstdint>

#include "dataplane/hash.h"
#include "services/kv/kv_key_space.h"

namespace annulus::statemachine::kv {

/// It leaves out the key class, which depends on whether keys are placed by their tag.
inline std::uint64_t topic_of_hash(std::uint64_t key_hash) {
  return key_hash | std::uint64_t{0xff} << 56U;
}

inline std::uint64_t topic_of(const StoredKey& key) {
  return topic_of_hash(dataplane::hash_bytes(key.bytes()));
}

}  // namespace annulus::statemachine::kv
