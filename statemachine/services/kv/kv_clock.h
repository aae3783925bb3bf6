// The ordered clock of the key-value service, in a segment of its own: what time it is by the order
// of commands alone, so that all replicas, and every replay, agree on which entries have ended.
#pragma once

#include <array>
#include <cstdint>

#include "dataplane/hash.h"
#include "statemachine/segment.h"
#include "statemachine/services/kv/kv_segment.h"

namespace annulus::statemachine::kv {

constexpr std::uint32_t kClockClass = 0;  // whose content hash covers it

/// The clock as one key class sees it. Workers run ahead of each other, so each class has its own,
/// and they agree at the same point of the order. The fields are those of KvClock, which stores the
/// clock of kClockClass.
struct alignas(64) KvClassClock {
  std::uint64_t now = 0;
  std::uint64_t turns = 0;
  std::uint64_t watched_since = 0;
  std::uint64_t watched_until = 0;
  std::int64_t offset = 0;
};

struct alignas(64) KvClock {
  SegmentHeader common;
  KvSegmentKind kind;
  u32le zero;
  u64le now;            // ms since 1970, the latest that a command has said; 0: none has
  u64le turns;          // how often a command has said one
  u64le watched_since;  // when changes began to be counted, last; never the same twice
  u64le watched_until;  // 0: they are not counted now
  u64le offset;         // signed: `now` minus calendar time; see KvOp::kSetOffset

  /// How often something was written or removed whose hash begins like this: a place each for a few
  /// keys. In the segment only while changes are counted. Not part of the state's hash, which the
  /// changes themselves are in.
  static constexpr std::uint32_t kCountBits = 15;
  std::array<u32le, 1u << kCountBits>& changes() {
    return *reinterpret_cast<std::array<u32le, 1u << kCountBits>*>(this + 1);
  }
  std::uint32_t bytes() const {
    return static_cast<std::uint32_t>(sizeof(KvClock)) +
           (watched_until == 0 ? 0 : sizeof(u32le) << kCountBits);
  }

  ContentHash hash() const {
    ContentHash hash;
    if (now != 0) hash.add(hash_of_fields());
    if (offset != 0) hash.add(dataplane::hash_bytes(std::as_bytes(std::span{&offset, 1}), 2));
    return hash;
  }
  std::uint64_t hash_of_fields() const {
    return dataplane::hash_bytes({reinterpret_cast<const std::byte*>(&now), 4 * sizeof(now)}, 1);
  }
  /// Whether foreign bytes are one.
  bool sound() const {
    return common.used_bytes == bytes() && common.key_class == kClockClass && zero == 0 &&
           now <= kExpiryMax && offset + kExpiryMax <= 2 * kExpiryMax;
  }
};
static_assert(sizeof(KvClock) == 128 &&
              sizeof(KvClock) + (sizeof(u32le) << KvClock::kCountBits) <= kSegmentBytes);

}  // namespace annulus::statemachine::kv
