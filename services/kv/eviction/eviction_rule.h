// The eviction policy, as the proxies' settings name it and as each key class stores it.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

namespace annulus::statemachine::kv {

/// These numbers are stored.
enum class EvictionPolicy : std::uint8_t {
  kNone,
  kVolatileLru,
  kVolatileLfu,
  kVolatileRandom,
  kVolatileTtl,
  kAllKeysLru,
  kAllKeysLfu,
  kAllKeysRandom,
};
constexpr std::array<std::string_view, 8> kEvictionPolicyNames = {
    "noeviction",   "volatile-lru", "volatile-lfu", "volatile-random",
    "volatile-ttl", "allkeys-lru",  "allkeys-lfu",  "allkeys-random"};

constexpr std::string_view name_of(EvictionPolicy policy) {
  return kEvictionPolicyNames[static_cast<std::size_t>(policy)];
}
constexpr bool covers_all_keys(EvictionPolicy policy) {
  return policy >= EvictionPolicy::kAllKeysLru;
}
constexpr bool is_random(EvictionPolicy policy) {
  return policy == EvictionPolicy::kVolatileRandom || policy == EvictionPolicy::kAllKeysRandom;
}
constexpr bool is_lfu(EvictionPolicy policy) {
  return policy == EvictionPolicy::kVolatileLfu || policy == EvictionPolicy::kAllKeysLfu;
}

/// Any proxy may copy the rule from the settings to a partition. The generation keeps one with old
/// settings from undoing a change.
struct EvictionRule {
  /// From the low end: 3 bits of policy, 1 for raises_events(), 4 that are zero, and the
  /// generation. It is 0 in a cluster that has never had a policy.
  std::uint32_t bits = 0;

  EvictionPolicy policy() const { return static_cast<EvictionPolicy>(bits & 7U); }
  bool evicts() const { return policy() != EvictionPolicy::kNone; }
  bool raises_events() const { return (bits & 8U) != 0; }
  bool is_valid() const { return (bits & 0xf0U) == 0; }
  bool is_newer_than(EvictionRule other) const {
    return static_cast<std::int32_t>(bits - other.bits) > 0;
  }
  /// Returns the rule itself if nothing changes, and otherwise one of the next generation.
  EvictionRule changed_to(EvictionPolicy wanted, bool wants_events) const {
    const std::uint32_t content = static_cast<std::uint32_t>(wanted) |
                                  (wants_events && wanted != EvictionPolicy::kNone ? 8U : 0U);
    return {content == (bits & 0xffU) ? bits : (bits | 0xffU) + 1 + content};
  }
  bool operator==(const EvictionRule&) const = default;
};

}  // namespace annulus::statemachine::kv
