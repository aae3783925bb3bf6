// How far a path reorders packets, which is how long a sender waits before it takes a gap for a
// loss (the reordering window of RACK, RFC 8985). Each Recipient has one.
#pragma once

#include <algorithm>
#include <cstdint>

#include "dataplane/link/congestion.h"

namespace annulus::dataplane::links {

class ReorderWindow {
 public:
  /// A packet has arrived after one that was sent `extent` later.
  void on_reordered(Nanos extent, Nanos now) {
    expire(now);
    extent_ = std::max(extent_, extent);
  }
  /// Forgets what was seen more than one to two seconds ago.
  void expire(Nanos now) {
    if (now < period_ends_) return;
    extent_before_ = now < period_ends_ + kPeriod ? extent_ : kNone;
    extent_ = kNone;
    period_ends_ = now + kPeriod;
  }

  /// Whether a missing packet is lost, given that the receiver has one which was sent `packets`
  /// packets and `time` later.
  bool is_lost(std::uint64_t packets, Nanos time, const RoundTrip& round_trip) const {
    const Nanos extent = std::max(extent_, extent_before_);
    const Nanos least = round_trip.lowest() / 4;
    if (extent == kNone) return packets >= kPacketsInOrder || time > least;
    // Acknowledgements show only a lower bound of the extent, hence the factor.
    return time > least + std::min(2 * extent, std::max(kWindowMax, round_trip.smoothed()));
  }

 private:
  static constexpr Nanos kNone = -1;
  static constexpr Nanos kPeriod = kSecond;
  /// On a path that has kept the order, a packet is lost once so many have overtaken it.
  static constexpr std::uint64_t kPacketsInOrder = 3;
  /// A repair should arrive before the roles pull the value, which they do after 5 ms.
  static constexpr Nanos kWindowMax = 2 * kMillisecond;

  Nanos extent_ = kNone;  // The largest of this period.
  Nanos extent_before_ = kNone;
  Nanos period_ends_ = 0;
};

}  // namespace annulus::dataplane::links
