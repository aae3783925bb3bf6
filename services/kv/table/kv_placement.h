// Says how a table finds the class of a key: by its name, by its hash tag, or by a tag rule.
#pragma once

#include <atomic>
#include <cstdint>

#include "services/kv/kv_tag.h"

namespace annulus::statemachine::kv {

class TagRules;

/// Returns hash_with_class_of_tag() of a stored key, with the class of its rule if it has one.
std::uint64_t hash_under_rules(const TagRules& rules, Bytes key);

struct KvPlacement {
  bool by_tag = false;
  bool is_partitioned = false;  // The cluster has partitions, even if this replica holds them all.
  /// It is null without rules. The storage stage may ask for a footprint while they change, so
  /// KvTagPlacer's store pairs with the load in hash_of().
  std::atomic<const TagRules*> rules{nullptr};
  std::uint16_t rules_version = 0;

  /// These 13 bits change whenever keys may change their classes: with the rules, and at the first
  /// split, which places the keys by their tags if they were not.
  std::uint64_t version() const { return rules_version % 4'096U * 2 + (is_partitioned ? 1U : 0U); }

  std::uint64_t hash_of(Bytes key) const {
    if (const TagRules* const present = rules.load(std::memory_order_acquire)) [[unlikely]] {
      return hash_under_rules(*present, key);
    }
    return place_hash(key, by_tag);
  }
};

}  // namespace annulus::statemachine::kv
