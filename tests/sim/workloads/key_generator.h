// Draws the keys of a Workload. In a crowded state they lie close together or all in one place, so
// that segments fill, split and merge.
#pragma once

#include <cstdint>
#include <string>

#include "node/simulation/world/rng.h"

namespace annulus::sim {

/// A part of the key space, named by the letter that keys of the key-value service begin with and
/// by the range of B-tree keys.
struct KeySpace {
  char letter;
  std::uint64_t btree_first;
};
constexpr KeySpace kCommonKeys{'c', 0};
/// Keys that only values of one partition write, or values of both.
constexpr KeySpace kPartitionKeys[] = {{'a', 1'000}, {'b', 2'000}};

class KeyGenerator {
 public:
  /// Each key space has `kv_keys` keys in the key-value store and `btree_keys` in the B-tree.
  KeyGenerator(std::uint32_t kv_keys, std::uint32_t btree_keys, bool crowded)
      : kv_keys_(kv_keys), btree_keys_(btree_keys), crowded_(crowded) {}

  std::string key(Rng& rng, const KeySpace& space);
  /// Returns one of a few keys that hold numbers.
  static std::string counter(Rng& rng, const KeySpace& space);
  /// Returns one of the keys that overflow the same hash bucket.
  static std::string colliding_key(Rng& rng, const KeySpace& space);
  /// If the state is crowded, the B-tree keys of a space begin in one key class and end in the
  /// next.
  std::uint64_t btree_first(const KeySpace& space) const;
  std::uint64_t btree_key(Rng& rng, const KeySpace& space) const {
    return btree_first(space) + rng.below(btree_keys_);
  }

 private:
  std::uint64_t crowded_number(Rng& rng);

  std::uint32_t kv_keys_;
  std::uint32_t btree_keys_;
  bool crowded_;
  std::uint64_t drawn_ = 0;  // crowded keys
};

}  // namespace annulus::sim
