#include "dataplane/link/send_queue.h"

#include <sys/mman.h>

#include <algorithm>
#include <cstring>
#include <new>
#include <utility>

#include "dataplane/mapping.h"
#include "dataplane/prefetch.h"

namespace annulus::dataplane::links {
namespace {

/// That is a parcel up to the end of a frame's headers.
constexpr std::size_t kUsualParcelBytes = 256;

void append_bytes(Parcel& parcel, std::span<const std::byte> bytes) {
  std::copy(bytes.begin(), bytes.end(), parcel.head.begin() + parcel.head_bytes);
  parcel.head_bytes += static_cast<std::uint32_t>(bytes.size());
}

}  // namespace

ParcelPool::ParcelPool(std::uint32_t frame_bytes_max)
    : parcels_(reinterpret_cast<Parcel*>(map_memory(kParcels * sizeof(Parcel)))),
      copies_(kCopies, frame_bytes_max) {
  // Clearing a huge page would stop the data path.
  madvise(parcels_, kParcels * sizeof(Parcel), MADV_NOHUGEPAGE);
  borrowed_.reserve(kCopies);
}

ParcelPool::~ParcelPool() {
  DCHECK(parcels_used_ == 0);
  munmap(parcels_, kParcels * sizeof(Parcel));
}

Parcel* ParcelPool::allocate() {
  if (parcels_used_ == kParcels) return nullptr;
  // With none free, those in use are the first ones.
  Parcel* const memory =
      free_ != nullptr ? std::exchange(free_, free_->next) : &parcels_[parcels_used_];
  ++parcels_used_;
  if (free_ != nullptr) prefetch_range(std::as_bytes(std::span(free_, 1)).first(kUsualParcelBytes));
  return new (memory) Parcel;
}

void ParcelPool::release(Parcel* parcel) {
  --parcels_used_;
  if (parcel->holds_copy) --copies_used_;
  if (parcel->borrowed_index != Parcel::kNotBorrowed) end_borrowing(*parcel);
  parcel->payload.reset();
  parcel->next = std::exchange(free_, parcel);
}

void ParcelPool::borrow(Parcel& parcel) {
  if (borrowed_.empty()) look_at_ = parcel.queued_at + kBorrowFor;
  parcel.holds_copy = true;
  ++copies_used_;
  parcel.borrowed_index = static_cast<std::uint32_t>(borrowed_.size());
  borrowed_.push_back(&parcel);
}

void ParcelPool::end_borrowing(Parcel& parcel) {
  borrowed_.back()->borrowed_index = parcel.borrowed_index;
  borrowed_[std::exchange(parcel.borrowed_index, Parcel::kNotBorrowed)] = borrowed_.back();
  borrowed_.pop_back();
}

void ParcelPool::copy_overdue(Nanos now) {
  look_at_ = now + kBorrowFor;
  // This keeps a turn short when a client with many replies stops.
  constexpr std::uint32_t kCopiesPerCall = 64;
  std::uint32_t copied = 0;
  for (std::size_t i = borrowed_.size(); i-- != 0;) {
    Parcel& parcel = *borrowed_[i];
    if (now - parcel.queued_at < kBorrowFor) continue;
    if (copied++ == kCopiesPerCall) {
      look_at_ = now;
      return;
    }
    // The device may still be sending from a copy whose parcel is gone, so the pool can be empty.
    Slice copy = copies_.allocate();
    if (!copy) return;
    copy.truncate(parcel.payload.size());
    std::memcpy(copy.mutable_data(), parcel.payload.data(), parcel.payload.size());
    parcel.payload = std::move(copy);
    end_borrowing(parcel);
  }
}

Parcel* SendQueue::append_parcel(List& list) {
  const std::uint32_t parcels_max = pool_.scarce() ? kParcelsMaxWhenScarce : kParcelsMax;
  Parcel* const parcel = list.parcels < parcels_max ? pool_.allocate() : nullptr;
  if (parcel == nullptr) return nullptr;
  (list.last == nullptr ? list.first : list.last->next) = parcel;
  list.last = parcel;
  ++list.parcels;
  return parcel;
}

void SendQueue::push(TxFrame& frame, Nanos now) {
  const auto bytes = static_cast<std::uint32_t>(frame.head.size() + frame.payload.size());
  const std::uint32_t shared_max = std::min(Parcel::kHeadCapacity, packet_bytes_ - kFramesOverhead);
  const bool is_short = bytes <= shared_max;
  Lane lane = frame.priority == Priority::kBulk ? Lane::kBulk : Lane::kNormal;
  if (frame.priority == Priority::kControl && is_short) lane = Lane::kControl;
  List& list = at(lane);
  Parcel* parcel = list.last;
  const bool shares = parcel != nullptr && parcel->bytes() + bytes <= shared_max;
  const bool copies = frame.priority == Priority::kReply && !is_short && frame.payload;
  if (!shares) parcel = copies && !pool_.can_copy() ? nullptr : append_parcel(list);
  if (parcel == nullptr) return counters_[LinkCounter::kDropQueueFull].add();
  if (!shares && lane == Lane::kNormal) parcel->queued_at = now;
  append_bytes(*parcel, frame.head);
  if (is_short) {
    append_bytes(*parcel, frame.payload.bytes());
  } else {
    parcel->payload = std::move(frame.payload);
    prefetch_to_write(parcel->payload.buffer());  // Its packets will count their references.
  }
  if (copies) pool_.borrow(*parcel);
  list.bytes += bytes;
  counters_[LinkCounter::kFramesSent].add();
  if (shares) counters_[LinkCounter::kFramesShared].add();
}

Piece SendQueue::pop(Lane lane, std::uint64_t sequence, std::uint32_t packets_max) {
  List& list = at(lane);
  Parcel* const parcel = list.first;
  if (list.offset == 0) list.first_sequence = sequence;
  const std::uint32_t segment = has_segments_next(lane) ? segment_bytes() : 0;
  std::uint32_t bytes = parcel->bytes() - list.offset;
  std::uint32_t packets = 1;
  if (segment != 0) {
    // Only the first packet of a run can have bytes of the parcel's head.
    if (list.offset + segment < parcel->head_bytes) packets_max = 1;
    bytes = std::min(bytes, packets_max * segment);
    packets = (bytes + segment - 1) / segment;
  }
  const Piece piece{parcel,
                    static_cast<std::uint32_t>(sequence - list.first_sequence),
                    static_cast<std::uint16_t>(list.offset),
                    static_cast<std::uint16_t>(bytes),
                    static_cast<std::uint16_t>(packets),
                    static_cast<std::uint16_t>(segment)};
  list.bytes -= bytes;
  list.offset += bytes;
  if (!piece.is_last()) return piece;
  list.offset = 0;
  list.first = parcel->next;
  if (--list.parcels == 0) list.last = nullptr;
  return piece;
}

void SendQueue::clear() {
  for (List& list : lanes_) {
    while (list.first != nullptr) pool_.release(std::exchange(list.first, list.first->next));
    list = {};
  }
}

}  // namespace annulus::dataplane::links
