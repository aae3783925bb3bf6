#include "dataplane/link/send_queue.h"

#include <algorithm>
#include <cstring>
#include <new>
#include <utility>

namespace annulus::dataplane::links {
namespace {

void append_bytes(Parcel& parcel, std::span<const std::byte> bytes) {
  std::copy(bytes.begin(), bytes.end(), parcel.head.begin() + parcel.head_bytes);
  parcel.head_bytes += static_cast<std::uint32_t>(bytes.size());
}

}  // namespace

Parcel* ParcelPool::allocate() {
  Slice memory = parcels_.allocate();
  if (!memory) return nullptr;
  auto* parcel = new (memory.mutable_data()) Parcel;
  parcel->self = std::move(memory);
  ++parcels_used_;
  return parcel;
}

void ParcelPool::release(Parcel* parcel) {
  --parcels_used_;
  if (parcel->payload_copied) --copies_used_;
  const Slice memory = std::move(parcel->self);
  parcel->~Parcel();
}

void ParcelPool::copy_into(Parcel& parcel, const Slice& payload) {
  // The device may still be sending from a copy whose parcel is gone, so the pool can be empty
  // before all copies are counted. A reference is then held instead.
  Slice copy = copies_.allocate();
  if (!copy) {
    parcel.payload = payload;
    return;
  }
  copy.truncate(payload.size());
  std::memcpy(copy.mutable_data(), payload.data(), payload.size());
  parcel.payload = std::move(copy);
  parcel.payload_copied = true;
  ++copies_used_;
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
  } else if (copies) {
    pool_.copy_into(*parcel, frame.payload);
  } else {
    parcel->payload = std::move(frame.payload);
  }
  list.bytes += bytes;
  counters_[LinkCounter::kFramesSent].add();
  if (shares) counters_[LinkCounter::kFramesShared].add();
}

Piece SendQueue::pop(Lane lane, std::uint64_t sequence) {
  List& list = at(lane);
  Parcel* const parcel = list.first;
  if (list.offset == 0) list.first_sequence = sequence;
  const std::uint32_t bytes =
      parcel->bytes() <= packet_bytes_ - kFramesOverhead
          ? parcel->bytes()
          : std::min(parcel->bytes() - list.offset, packet_bytes_ - kSegmentOverhead);
  const Piece piece{parcel, static_cast<std::uint32_t>(sequence - list.first_sequence),
                    static_cast<std::uint16_t>(list.offset), static_cast<std::uint16_t>(bytes)};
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
