// The hash tag of a key is what stands between its first '{' and the next '}', as in Redis Cluster.
// In a cluster with partitions or `hash_tags`, the tag alone decides the key's class, so that
// applications can keep keys together. A key without such a part is its own tag.
#pragma once

#include <cstdint>
#include <string_view>

#include "dataplane/hash.h"
#include "services/kv/kv_codec.h"

namespace annulus::statemachine::kv {

inline Bytes hash_tag(Bytes key) {
  const std::string_view text(reinterpret_cast<const char*>(key.data()), key.size());
  const std::size_t open = text.find('{');
  const std::size_t close = text.find('}', open);
  if (close == std::string_view::npos || close == open + 1) return key;
  return key.subspan(open + 1, close - open - 1);
}

/// Returns hash_bytes() of the key, with the top byte taken from the hash of its tag.
std::uint64_t hash_with_class_of_tag(Bytes key);

/// The hash by which a key has its place. `by_tag`: its key class follows from the tag alone.
inline std::uint64_t place_hash(Bytes key, bool by_tag) {
  return by_tag ? hash_with_class_of_tag(key) : dataplane::hash_bytes(key);
}

}  // namespace annulus::statemachine::kv
