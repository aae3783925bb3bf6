// One direction of a link, or a disk: it moves one transfer at a time, at a fixed rate.
#pragma once

#include <algorithm>
#include <cstdint>

#include "dataplane/clock.h"

namespace annulus::bench {

class SerialChannel {
 public:
  explicit SerialChannel(double bytes_per_second) : nanos_per_byte_(1e9 / bytes_per_second) {}

  /// Returns the end of a transfer that can begin at `ready`.
  Nanos transfer(Nanos ready, std::uint64_t bytes) {
    const double duration = static_cast<double>(bytes) * nanos_per_byte_;
    busy_ += duration;
    free_at_ = std::max(free_at_, static_cast<double>(ready)) + duration;
    return std::max(static_cast<Nanos>(free_at_), ready);
  }
  /// Returns how long a transfer takes by itself.
  Nanos duration_of(std::uint64_t bytes) const {
    return static_cast<Nanos>(static_cast<double>(bytes) * nanos_per_byte_);
  }
  /// Returns the sum of all transfers' durations.
  Nanos busy() const { return static_cast<Nanos>(busy_); }

 private:
  // A short packet takes a few nanoseconds, so whole ones would be too coarse.
  const double nanos_per_byte_;
  double free_at_ = 0;
  double busy_ = 0;
};

}  // namespace annulus::bench
