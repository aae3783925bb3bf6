// The frames that wait for one link, by priority, and the memory that holds them.
#pragma once

#include <array>
#include <cstdint>
#include <vector>

#include "dataplane/buffer.h"
#include "dataplane/link/link_counters.h"
#include "dataplane/link/packet.h"
#include "dataplane/transport.h"

namespace annulus::dataplane::links {

/// One long frame, or as many short frames as fit one packet. Its bytes are `head`, which is a
/// copy, followed by `payload`, which is a reference.
struct alignas(64) Parcel {
  static constexpr std::uint32_t kHeadCapacity = 1'428;
  static_assert(kHeadCapacity >= kHeadBytesMax);
  static constexpr std::uint32_t kNotBorrowed = UINT32_MAX;

  Parcel* next = nullptr;
  Slice payload;
  Nanos queued_at = kNever;  // Set only in the normal lane; see LinkState.
  bool holds_copy = false;   // One of the pool's copies is its payload, or is set aside for it.
  std::uint32_t borrowed_index = kNotBorrowed;  // See ParcelPool::borrow().
  std::uint32_t head_bytes = 0;
  std::array<std::byte, kHeadCapacity> head;

  std::uint32_t bytes() const { return head_bytes + payload.size(); }
};

/// The memory that the send queues of a node share. It is touched only as it is used.
class ParcelPool {
 public:
  static constexpr std::uint32_t kParcels = 32'768;
  static constexpr std::uint32_t kCopies = 4'096;
  /// A peer on the same network that keeps up acknowledges sooner, which saves the copy.
  static constexpr Nanos kBorrowFor = 5 * kMillisecond;

  explicit ParcelPool(std::uint32_t frame_bytes_max);
  ParcelPool(const ParcelPool&) = delete;
  ParcelPool& operator=(const ParcelPool&) = delete;
  /// Every parcel must have been released.
  ~ParcelPool();

  /// Returns null if the pool is exhausted.
  Parcel* allocate();
  void release(Parcel* parcel);
  /// Sets a copy aside for the parcel's payload, which stays a reference until copy_overdue() finds
  /// it older than kBorrowFor. The caller has checked can_copy().
  void borrow(Parcel& parcel);
  void copy_overdue(Nanos now);
  /// When to call copy_overdue(), which looks at all borrowed parcels.
  Nanos deadline() const { return borrowed_.empty() ? kNever : look_at_; }
  bool can_copy() const { return copies_used_ < kCopies; }
  /// Whether three quarters of the parcels or of the copies are in use.
  bool scarce() const {
    return parcels_used_ >= kParcels / 4 * 3 || copies_used_ >= kCopies / 4 * 3;
  }
  /// Whether less than half of that is in use. Only then may a link exceed kSequenceSpan, so that
  /// far peers never make the pool scarce.
  bool plentiful() const {
    return parcels_used_ < kParcels / 8 * 3 && copies_used_ < kCopies / 8 * 3;
  }

 private:
  void end_borrowing(Parcel& parcel);

  Parcel* const parcels_;
  Parcel* free_ = nullptr;  // The one that was released last comes first, since it is in the cache.
  BufferPool copies_;
  std::uint32_t parcels_used_ = 0;
  std::uint32_t copies_used_ = 0;
  std::vector<Parcel*> borrowed_;  // in no order
  Nanos look_at_ = 0;
};

/// The part of a parcel that one packet carries, or a run of packets (run_cutter.h).
struct Piece {
  Parcel* parcel;
  std::uint32_t first_distance;  // See SegmentHeader.
  std::uint16_t offset;
  std::uint16_t bytes;
  std::uint16_t packets;
  std::uint16_t segment_bytes;  // of each packet but the last; 0 if the parcel fits one packet

  bool is_segment() const { return segment_bytes != 0; }
  /// Whoever holds the last piece of a parcel owns the parcel.
  bool is_last() const { return offset + bytes == parcel->bytes(); }
  /// What `count` of its packets carry, from the one with index `first` on.
  Piece part(std::uint32_t first, std::uint32_t count = 1) const {
    const std::uint32_t skipped = first * segment_bytes;
    const std::uint32_t taken = first + count == packets ? bytes - skipped : count * segment_bytes;
    return {parcel,
            first_distance + first,
            static_cast<std::uint16_t>(offset + skipped),
            static_cast<std::uint16_t>(taken),
            static_cast<std::uint16_t>(count),
            segment_bytes};
  }
};

class SendQueue {
 public:
  enum class Lane : std::uint8_t { kControl, kNormal, kBulk };
  /// The bound of one lane: 64 MiB in frames of the largest size.
  static constexpr std::uint32_t kParcelsMax = 1'024;
  /// The bound while the pool is scarce, so that stuck links leave the rest to those that move.
  static constexpr std::uint32_t kParcelsMaxWhenScarce = 8;

  SendQueue(std::uint32_t packet_bytes, ParcelPool& pool, Counters<LinkCounter>& counters)
      : packet_bytes_(packet_bytes), pool_(pool), counters_(counters) {}
  SendQueue(const SendQueue&) = delete;
  SendQueue& operator=(const SendQueue&) = delete;
  ~SendQueue() { clear(); }

  /// Queues the frame, or drops and counts it if a bound is reached.
  void push(TxFrame& frame, Nanos now);
  /// Takes what the next packets of a non-empty lane carry of its first parcel. They are at least
  /// one and at most `packets_max`, and the first will have `sequence`.
  Piece pop(Lane lane, std::uint64_t sequence, std::uint32_t packets_max);
  /// Whether the first parcel of a non-empty lane is too long for one packet.
  bool has_segments_next(Lane lane) const {
    return at(lane).first->bytes() > packet_bytes_ - kFramesOverhead;
  }
  std::uint32_t segment_bytes() const { return packet_bytes_ - kSegmentOverhead; }
  void clear();

  std::uint32_t parcels(Lane lane) const { return at(lane).parcels; }
  /// The bytes that have not been popped yet.
  std::uint64_t bytes(Lane lane) const { return at(lane).bytes; }
  /// When the oldest frame of the normal lane was queued; kNever if there is none.
  Nanos oldest_frame_at() const {
    const Parcel* const first = at(Lane::kNormal).first;
    return first == nullptr ? kNever : first->queued_at;
  }
  bool has_data() const { return parcels(Lane::kNormal) + parcels(Lane::kBulk) != 0; }

 private:
  struct List {
    Parcel* first = nullptr;
    Parcel* last = nullptr;
    std::uint32_t parcels = 0;
    std::uint64_t bytes = 0;
    std::uint32_t offset = 0;          // How much of the first parcel was popped.
    std::uint64_t first_sequence = 0;  // The sequence number of its first segment.
  };
  List& at(Lane lane) { return lanes_[static_cast<std::size_t>(lane)]; }
  const List& at(Lane lane) const { return lanes_[static_cast<std::size_t>(lane)]; }
  Parcel* append_parcel(List& list);

  const std::uint32_t packet_bytes_;
  ParcelPool& pool_;
  Counters<LinkCounter>& counters_;
  std::array<List, 3> lanes_;
};

}  // namespace annulus::dataplane::links
