// The segments of the key-value service, of all kinds. It adds typed access to SegmentStore, and
// remembers which of the segments that came from a disk or a peer have been checked.
#pragma once

#include <cstdint>
#include <optional>

#include "services/kv/table/kv_segment.h"
#include "statemachine/segment.h"

namespace annulus::statemachine::kv {

class KvSegmentStore : public SegmentStore {
 public:
  /// What the entries of a valid segment add to their class.
  struct Summary {
    ContentHash hash;
    std::int64_t weight = 0;
    std::int64_t expiring_weight = 0;
    std::int64_t flushed_weight = 0;  // see KvDirectory::flushed_weight()
    std::uint32_t entries = 0;
    std::uint32_t expiring = 0;
    // Flushed entries count here, too.
    std::uint32_t pieces = 0;  // of its long values
    std::uint32_t trees = 0;
    bool has_other_spaces = false;  // than space 0
    bool has_field_times = false;
  };

  /// The buckets lie at the start of a segment, and so do all entries of a small store. The gap
  /// spreads them over the sets of the caches and of the TLB.
  static constexpr std::uint32_t kGapBytes = 4'096;

  /// Reserves enough segments for entries that weigh `reserved_bytes`.
  KvSegmentStore(std::uint8_t service, std::uint64_t reserved_bytes);

  std::int64_t reserved() const { return static_cast<std::int64_t>(reserved_bytes_); }
  /// A state may be loaded that weighs this much more than the reservation and its headroom.
  void allow_excess(std::int64_t bytes) { excess_bytes_ = bytes; }
  std::int64_t allowed_excess() const { return excess_bytes_; }
  /// The memory limit bounds the segments, so the store is full only if stored writes are replayed
  /// with less memory than they had. That ends the process with advice.
  SegmentId allocate(std::uint32_t key_class);
  /// Only `common` and `kind` have a meaning unless the segment holds entries.
  KvSegment& get(SegmentId id) const {
    return *reinterpret_cast<KvSegment*>(first_ + static_cast<std::size_t>(id) * kStride);
  }
  /// The segment in which `address` lies.
  SegmentId id_at(const void* address) const {
    const auto offset = static_cast<std::size_t>(static_cast<const std::byte*>(address) - first_);
    return SegmentId{static_cast<std::uint32_t>(offset / kStride)};
  }
  /// Must precede every change of the existing segment that begins at `segment`.
  void before_write(const void* segment) { before_change(id_at(segment)); }

  /// Checks a segment that was installed, and sets its summary.
  Status check(SegmentId id, const KvPlacement& placement);
  /// Is set from check() until the segment becomes part of its class.
  std::optional<Summary>& summary(SegmentId id) { return checked_[static_cast<std::uint32_t>(id)]; }
  Error damaged(SegmentId id) const;
  static Error too_little_memory();

 private:
  static constexpr std::size_t kStride = kSegmentBytes + kGapBytes;

  std::byte* const first_;
  const std::uint64_t reserved_bytes_;
  std::int64_t excess_bytes_ = 0;
  // It is never resized, because several threads check segments at a time.
  SegmentTable<std::optional<Summary>> checked_;  // Zero bytes are an empty optional.
};

}  // namespace annulus::statemachine::kv
