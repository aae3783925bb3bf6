// Decides how far apart a client's batches are when they are not full.
//
// A batch costs the coordinator much more than a command. If many clients sent small batches at a
// fixed pace, those would queue there until all windows are full. So a slower cluster gets fewer
// and larger ones: two or three for each round trip, until the gap reaches its limit.
#pragma once

#include <algorithm>
#include <cstdint>

#include "dataplane/clock.h"

namespace annulus::statemachine {

class BatchPace {
 public:
  /// `wait` is ClientOptions::batch_wait.
  explicit BatchPace(Nanos wait) : wait_(wait) {}

  /// A sample is limited, so that a stall is forgotten after a few batches.
  void on_answered(Nanos delay) {
    round_trip_ += (std::min(delay, kRoundTripWaitsMax * wait_) - round_trip_) / 8;
  }

  /// The time from one batch to the next. With n in flight, n gaps fill a round trip, so n settles
  /// at the square root of kStepsOfRoundTrip.
  Nanos gap(std::uint32_t in_flight) const {
    const Nanos step = std::max(wait_, round_trip_ / kStepsOfRoundTrip);
    return std::min(in_flight * step, kGapWaitsMax * wait_);
  }

 private:
  static constexpr Nanos kStepsOfRoundTrip = 6;
  /// Longer round trips come from a disk, a distance or a stall, which waiting does not shorten.
  static constexpr Nanos kRoundTripWaitsMax = 24;
  static constexpr Nanos kGapWaitsMax = 10;

  Nanos wait_;
  Nanos round_trip_ = 0;
};

}  // namespace annulus::statemachine
