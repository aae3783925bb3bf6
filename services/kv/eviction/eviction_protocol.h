// What proxies and replicas exchange for eviction; see docs/internals/eviction.md.
//
//   kSetEviction  `first` has the bits of an EvictionRule, which replaces an older one.
//   kSurvey       `first` is the size of a write that waits for room. It answers a SurveyHead.
//   kEvict        `value` has Victims, and `expected` has SharedUses or PassedUses.
#pragma once

#include <cstdint>
#include <span>

#include "services/kv/eviction/eviction_rule.h"
#include "services/kv/kv_codec.h"

namespace annulus::statemachine::kv {

/// Replicas refuse the first two together, because those bits exclude each other in all operations.
enum SurveyFlag : std::uint8_t {
  kLeaveRoomForEvents = 1,
  kHeadOnly = 2,      // The sender gets this replica's victims and uses through another partition.
  kWithExchange = 4,  // An ExchangeHead follows the SurveyHead.
};

/// These need level 5; see use_exchange.h.
enum EvictFlag : std::uint8_t {
  kBeginExchange = 1,
  kHasPassedUses = 2,
};

/// A locator has those bits of a key's hash that the table keeps: the class, the position and the
/// tag. Nearly always it matches only one entry.
constexpr std::uint64_t kLocatorBits = 0xffff'ffff'ff00'ffff;

/// It names an entry by its content, so a key that has changed since the survey is not evicted.
struct Victim {
  u64le locator;
  u64le content_hash;
};
static_assert(sizeof(Victim) == 16);

/// A read that only one replica has executed.
struct SharedUse {
  u64le bits;  // a locator, with the key's frequency in the unused byte

  static SharedUse of(std::uint64_t hash, std::uint8_t frequency) {
    return {(hash & kLocatorBits) | std::uint64_t{frequency} << 16U};
  }
  std::uint8_t frequency() const { return static_cast<std::uint8_t>(bits >> 16U); }
};
static_assert(sizeof(SharedUse) == 8);

/// One replica's record of a key, for the other replicas.
struct PassedUse {
  u64le bits;  // as in a SharedUse
  u32le idle;  // a UseTime, which is relative because the machines' clocks may differ
};
static_assert(sizeof(PassedUse) == 12);

/// The Victims follow, and SharedUses fill the rest of the answer.
struct SurveyHead {
  u64le allowance_bytes;  // So much may a proxy write once the victims are gone.
  u32le rule;             // the oldest of the replica's classes
  u32le victims;
  std::uint8_t first_class;  // of the replica, which identifies its group
  std::uint8_t is_behind;    // More victims are needed at once.
  std::uint8_t is_busy;      // The store is more than half full, or uses are piling up.
};
static_assert(sizeof(SurveyHead) == 19);

/// The PassedUses follow, before the Victims.
struct ExchangeHead {
  u32le passed_uses;
  std::uint8_t wants_exchange;  // The proxy is to order kBeginExchange.
  std::uint8_t is_receiving;    // The replica still expects records.
};
static_assert(sizeof(ExchangeHead) == 6);

/// Leaves out an incomplete item at the end.
template <typename Item>
std::span<const Item> wire_items(Bytes bytes) {
  return {reinterpret_cast<const Item*>(bytes.data()), bytes.size() / sizeof(Item)};
}

}  // namespace annulus::statemachine::kv
