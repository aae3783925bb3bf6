// Estimates how many bytes are travelling on a long path, which is the rate of delivery times the
// round trip. They are in nobody's queue, so a window that protects a queue may be that much
// larger. A link and the reader of a state transfer each have one. Pure.
#pragma once

#include <algorithm>
#include <cstdint>

#include "dataplane/clock.h"

namespace annulus::dataplane::links {

/// Below this round trip, the windows that the queues allow carry 250 MB/s.
constexpr Nanos kLongRoundTrip = 5 * kMillisecond;

class BytesOnPath {
 public:
  /// `round_trip` is that of the path without queues.
  void on_delivered(std::uint64_t bytes, Nanos round_trip, Nanos now) {
    delivered_ += bytes;
    const Nanos elapsed = now - round_began_;
    if (elapsed < std::max(round_trip, kLongRoundTrip)) return;
    const std::uint64_t sample =
        delivered_ * static_cast<std::uint64_t>(round_trip) / static_cast<std::uint64_t>(elapsed);
    // A pause of either end says nothing about the path, so the estimate falls slowly.
    bytes_ = round_trip < kLongRoundTrip ? 0 : std::max(sample, bytes_ - bytes_ / 8);
    delivered_ = 0;
    round_began_ = now;
  }
  /// It is 0 unless the path is long.
  std::uint64_t bytes() const { return bytes_; }

 private:
  std::uint64_t bytes_ = 0;
  std::uint64_t delivered_ = 0;  // since round_began_
  Nanos round_began_ = 0;
};

}  // namespace annulus::dataplane::links
