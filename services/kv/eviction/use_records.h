// One replica's record of when and how often each key was used. It lies beside the segments, with
// one Use for each slot, and is neither hashed nor stored. It takes no memory until it is
// first turned on. A worker may use what concerns its own classes.
#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>
#include <vector>

#include "dataplane/prefetch.h"
#include "services/kv/eviction/eviction_protocol.h"
#include "services/kv/table/kv_segment_store.h"

namespace annulus::statemachine::kv {

/// A time in units of kUseTimeMs, which wraps around after 198 days.
using UseTime = std::uint32_t;
constexpr std::uint32_t kUseTimeMs = 4;

struct Use {
  static constexpr std::uint8_t kFirstFrequency = 5;

  UseTime idle_at(UseTime now) const {
    // A use up to a day in the future means that the machine's clock was set back.
    return time - now < 86'400'000 / kUseTimeMs ? 0 : now - time;
  }
  /// The frequency falls by one each minute.
  std::uint8_t frequency_at(UseTime now) const {
    constexpr UseTime kMinute = 60'000 / kUseTimeMs;
    const UseTime minutes = (time % kMinute + idle_at(now)) / kMinute;
    return minutes < frequency ? static_cast<std::uint8_t>(frequency - minutes) : 0;
  }

  UseTime time = 0;
  std::uint16_t tag = 0;  // If it is not that of the slot, the record is of an earlier entry.
  std::uint8_t frequency = kFirstFrequency;  // on Redis's logarithmic scale
  /// Other replicas may lack the last use: it was not queued, or has come in an exchange.
  bool is_unshared = false;
};

class UseRecords {
 public:
  struct alignas(64) OfClass {
    std::vector<SharedUse> unshared;
    /// The VictimSampler goes on at this slot of the segment with this index.
    std::uint32_t next_place = 0;
    std::uint32_t next_slot = 0;
  };

  /// The records are on while one of these holds.
  enum Reason : std::uint8_t {
    kHasPolicy = 1,
    kIsNearlyFull = 2,  // A policy that is set now would have to choose victims at once.
  };

  explicit UseRecords(const KvSegmentStore& segments) : segments_(segments) {}

  /// Any worker may call these four. The others need that it is on, or has been.
  bool is_on() const { return reasons_.load(std::memory_order_acquire) != 0; }
  bool has(Reason reason) const { return (reasons_.load(std::memory_order_acquire) & reason) != 0; }
  void set_reason(Reason reason, bool holds, UseTime now);
  /// Adds to what the store is known to weigh, and sets kIsNearlyFull by the sum.
  void report_growth(std::int64_t growth, std::int64_t limit, UseTime now);

  /// The record may be that of an earlier entry.
  Use& at(const KvSegment& segment, const KvSegment::Slot& slot) {
    std::vector<Use>& all = of_segment(segment);
    const auto bucket = static_cast<std::size_t>(slot.bucket - segment.buckets());
    if (bucket * KvBucket::kSlots >= all.size()) [[unlikely]] {
      all.reserve(std::size_t{segment.bucket_count} * KvBucket::kSlots);
      all.resize(std::size_t{segment.bucket_count} * KvBucket::kSlots);
    }
    return all[bucket * KvBucket::kSlots + slot.index];
  }
  /// An entry without a record gets the tag 0, and a time just before that of all records.
  Use get(const KvSegment& segment, const KvSegment::Slot& slot) {
    const Use use = at(segment, slot);
    if (use.tag == slot.bucket->tag[slot.index]) return use;
    return {.time = began_at_.load(std::memory_order_relaxed) - 1};
  }
  /// Another replica has passed on a record that is `idle` old.
  void note_passed(UseTime idle, UseTime now) {
    const Use first{.time = began_at_.load(std::memory_order_relaxed)};
    if (idle > first.idle_at(now)) began_at_.store(now - idle, std::memory_order_relaxed);
  }
  void prefetch(const KvSegment& segment, std::uint32_t bucket) {
    const std::vector<Use>& all = of_segment(segment);
    const std::size_t first = std::size_t{bucket} * KvBucket::kSlots;
    if (first >= all.size()) return;
    dataplane::prefetch_to_write(&all[first]);
    dataplane::prefetch_to_write(&all[first + 8]);
  }
  /// Copies the records of the entries that `to` has adopted from `from`, if it is on.
  void copy(KvSegment& from, KvSegment& to);

  OfClass& of_class(std::uint32_t key_class) { return classes_[key_class]; }
  /// Only the first read of a key in each period of 2^bits units is sent to the other replicas.
  std::uint32_t sharing_period_bits() const { return sharing_period_bits_; }
  /// Makes that period short beside the keys' mean idle time. All other workers must be waiting.
  void adapt_sharing_period(UseTime mean_idle);

 private:
  std::vector<Use>& of_segment(const KvSegment& segment) {
    return records_[static_cast<std::uint32_t>(segments_.id_at(&segment))];
  }

  const KvSegmentStore& segments_;
  /// set_reason() changes it after it has made the lists, and is_on() loads it before their use.
  std::atomic<std::uint8_t> reasons_{0};
  std::once_flag once_;
  // These two are estimates that guard no other memory, so they need no ordering.
  std::atomic<UseTime> began_at_{0};
  std::atomic<std::int64_t> reported_weight_{0};
  std::uint32_t sharing_period_bits_ = 1;
  std::vector<std::vector<Use>> records_;  // by segment id
  std::vector<OfClass> classes_;
};

}  // namespace annulus::statemachine::kv
