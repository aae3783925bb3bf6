// The ordered clock of the key-value service: what time it is by the order of commands alone, so
// that all replicas, and every replay, agree on which entries have ended. Each key class has its
// own clock outside its segments. Copies of the whole service carry it in the clock segment.
#pragma once

#include <array>
#include <cstdint>

#include "dataplane/hash.h"
#include "services/kv/eviction/eviction_rule.h"
#include "services/kv/table/kv_segment.h"
#include "statemachine/segment.h"

namespace annulus::statemachine::kv {

/// The class whose content hash covers the clock, and which the clock segment's header names.
constexpr std::uint32_t kClockClass = 0;

/// The clock as one key class sees it. Workers run ahead of each other, so each class has its own,
/// and they agree at the same point of the order.
struct alignas(64) KvClassClock {
  std::uint64_t now = 0;    // ms since 1970, the latest that a command has said; 0: none has
  std::uint64_t turns = 0;  // how often a command has said one
  std::uint64_t watched_since = 0;  // when changes began to be counted, last; never the same twice
  std::uint64_t watched_until = 0;  // 0: they are not counted now
  std::int64_t offset = 0;          // `now` minus calendar time; see KvOp::kSetOffset
  EvictionRule eviction{};      // It is set like `offset`, but stored apart from the KvStoredClock.
  bool is_provisional = false;  // It is set with `offset`; see consensus::ClockOffset.
  /// From level 7 on, how much the class had to sweep after the last tick, less the growth that
  /// sweep_earliest() has yet to answer. It alone differs between classes, and is stored apart.
  std::uint32_t sweep_baseline = 0;
  bool operator==(const KvClassClock&) const = default;
};

/// A KvClassClock as it is stored and hashed.
struct KvStoredClock {
  static constexpr std::uint64_t kProvisionalBit = std::uint64_t{1} << 63U;

  u64le now;
  u64le turns;  // From feature level 5 on, it may have kProvisionalBit.
  u64le watched_since;
  u64le watched_until;
  u64le offset;

  static KvStoredClock of(const KvClassClock& clock) {
    return {clock.now, clock.turns | (clock.is_provisional ? kProvisionalBit : 0),
            clock.watched_since, clock.watched_until, static_cast<std::uint64_t>(clock.offset)};
  }
  KvClassClock get(EvictionRule eviction) const {
    return {now,
            turns & ~kProvisionalBit,
            watched_since,
            watched_until,
            static_cast<std::int64_t>(offset.get()),
            eviction,
            (turns & kProvisionalBit) != 0};
  }
  ContentHash hash() const {
    const Bytes all = std::as_bytes(std::span{this, 1});
    ContentHash hash;
    if (now != 0) hash.add(dataplane::hash_bytes(all.first(all.size() - sizeof(offset)), 1));
    if (offset != 0) hash.add(dataplane::hash_bytes(all.last(sizeof(offset)), 2));
    return hash;
  }
  /// Whether foreign bytes are a valid clock.
  bool sound() const { return now <= kExpiryMax && offset + kExpiryMax <= 2 * kExpiryMax; }
};
static_assert(sizeof(KvStoredClock) == 40);

/// A shared count says how often a key was written or removed whose hash begins with the same
/// kSharedCountBits bits. The counts are not part of the content hash.
constexpr std::uint32_t kSharedCountBits = 15;
/// The shared counts of one key class. They are valid while its `watched_until` is not 0.
struct alignas(64) KvSharedCounts {
  static constexpr std::uint32_t kSize = (1u << kSharedCountBits) / kKeyClasses;
  std::array<u32le, kSize> counts{};
};

/// The head of the clock segment. The shared counts of all classes follow while they are valid, and
/// then the `sweep_baseline` of each class, unless those are all 0.
struct alignas(64) KvClock {
  SegmentHeader common;
  KvSegmentKind kind;
  u32le eviction;  // the bits of an EvictionRule
  KvStoredClock stored;
  u32le has_sweep_baselines;

  KvSharedCounts* shared_counts() { return reinterpret_cast<KvSharedCounts*>(this + 1); }
  u32le* sweep_baselines() { return reinterpret_cast<u32le*>(shared_counts() + counted_classes()); }
  std::uint32_t counted_classes() const { return stored.watched_until == 0 ? 0 : kKeyClasses; }
  std::uint32_t bytes() const {
    return static_cast<std::uint32_t>(sizeof(KvClock) + sizeof(KvSharedCounts) * counted_classes() +
                                      (has_sweep_baselines == 0 ? 0 : sizeof(u32le) * kKeyClasses));
  }
  /// Whether foreign bytes are a valid clock segment.
  bool sound() const {
    return common.used_bytes == bytes() && common.key_class == kClockClass &&
           has_sweep_baselines <= 1 && EvictionRule{eviction}.is_valid() && stored.sound();
  }
};
static_assert(sizeof(KvClock) == 128 &&
              sizeof(KvClock) + (sizeof(KvSharedCounts) + sizeof(u32le)) * kKeyClasses <=
                  kSegmentBytes);

}  // namespace annulus::statemachine::kv
