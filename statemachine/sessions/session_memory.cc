#include "statemachine/sessions/session_memory.h"

#include <bit>

#include "statemachine/batch.h"

namespace annulus::statemachine {
namespace {

constexpr std::uint32_t kSlabGroups = 16;
constexpr std::uint32_t kSlabHeadBytes = 128;
constexpr std::uint32_t kReservationBytesLeast = 128;

std::uint64_t session_bytes(std::uint64_t window, std::uint32_t reply_bytes) {
  constexpr std::uint64_t kRecordBytes = 64;
  constexpr std::uint64_t kAnswerHeadBytes = 24;
  return kRecordBytes + window * (kAnswerHeadBytes + padded(reply_bytes));
}

/// There are eight sizes between two powers of two.
std::uint32_t round_reservation(std::uint32_t bytes) {
  if (bytes <= kReservationBytesLeast) return kReservationBytesLeast;
  const std::uint32_t step = std::bit_floor(bytes - 1) / 8;
  return (bytes + step - 1) / step * step;
}

}  // namespace

bool SessionMemory::is_possible(std::uint32_t window, std::uint32_t reply_bytes) const {
  return std::has_single_bit(window) && window <= kSessionWindowMax && reply_bytes <= 0xffff &&
         session_bytes(window, reply_bytes) <= options_.segment_bytes / 2;
}

SessionMemory::Kind SessionMemory::kind_of(std::uint32_t slot, std::uint32_t window,
                                           std::uint32_t reply_bytes) {
  return {slot % kSlabGroups,
          round_reservation(static_cast<std::uint32_t>(session_bytes(window, reply_bytes)))};
}

std::uint32_t SessionMemory::sessions_per_segment(const Kind& kind) const {
  return (options_.segment_bytes - kSlabHeadBytes) / kind.bytes;
}

bool SessionMemory::reserve(const Kind& kind, std::uint32_t other_segments) {
  Slab& slab = slabs_[kind];
  if (slab.sessions == slab.segments * sessions_per_segment(kind)) {
    const std::uint32_t set_aside = options_.partial ? options_.segments_max / 4 : other_segments;
    if (segments_ + set_aside >= options_.segments_max) return false;
    ++slab.segments;
    ++segments_;
  }
  ++slab.sessions;
  return true;
}

/// An empty segment is given back only by the release after the one that emptied it.
void SessionMemory::release(const Kind& kind) {
  Slab& slab = slabs_[kind];
  if (slab.sessions-- != (slab.segments - 1) * sessions_per_segment(kind)) return;
  --slab.segments;
  --segments_;
}

bool SessionMemory::restore_segments(const Kind& kind, std::uint32_t segments) {
  if (kind.bytes == 0 || segments > segments_left()) return false;
  slabs_[kind].segments += segments;
  segments_ += segments;
  return true;
}

bool SessionMemory::restore_session(const Kind& kind) {
  Slab& slab = slabs_[kind];
  return ++slab.sessions <= slab.segments * sessions_per_segment(kind);
}

void SessionMemory::clear() {
  slabs_.clear();
  segments_ = 1;
}

}  // namespace annulus::statemachine
