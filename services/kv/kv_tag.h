// Which part of a key decides where the key belongs, if keys are divided among replicas: what
// stands between the first '{' and the next '}', as applications know it of Redis Cluster, so that
// they can keep keys together. Without such a part it is the whole key.
#pragma once

#include <algorithm>
#include <cstdint>

#include "dataplane/hash.h"
#include "services/kv/kv_codec.h"

namespace annulus::statemachine::kv {

inline Bytes hash_tag(Bytes key) {
  const auto open = std::ranges::find(key, std::byte{'{'});
  if (open == key.end()) return key;
  const auto close = std::find(open + 1, key.end(), std::byte{'}'});
  return close == key.end() || close == open + 1 ? key : Bytes(open + 1, close);
}

/// It is out of line so that a cluster without partitions pays nothing for it.
[[gnu::noinline]] inline std::uint64_t hash_with_class_of_tag(Bytes key) {
  constexpr std::uint64_t kClassBits = std::uint64_t{0xff} << 56;
  const std::uint64_t hash = dataplane::hash_bytes(key);
  const Bytes tag = hash_tag(key);
  if (tag.size() == key.size()) return hash;
  return (dataplane::hash_bytes(tag) & kClassBits) | (hash & ~kClassBits);
}

/// The hash by which a key has its place. `by_tag`: its key class follows from the tag alone.
inline std::uint64_t place_hash(Bytes key, bool by_tag) {
  return by_tag ? hash_with_class_of_tag(key) : dataplane::hash_bytes(key);
}

}  // namespace annulus::statemachine::kv
