// The messages by which a client reads the calendar clocks of the acceptors (clock_poll.h).
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>

#include "dataplane/wire_int.h"

namespace annulus::consensus {

/// Clock readings are microseconds below this bound, so that their differences cannot overflow.
constexpr std::int64_t kClockReadingEnd = std::int64_t{1} << 61;

struct ClockAsk {
  u64le asked_at_us;  // on the sender's steady clock
  u64le skew_ms;      // signed: how far the receiver's last reading was ahead of the cluster's time
  std::uint8_t has_skew;  // 0 if the sender lacks that reading or that time
  u16le unused;           // A client of release 0.8 may set it until it has heard of the members.
  std::array<std::uint8_t, 5> reserved;

  std::int64_t clamped_skew_ms() const {
    return std::clamp(static_cast<std::int64_t>(skew_ms.get()), -kClockReadingEnd,
                      kClockReadingEnd);
  }
};
static_assert(sizeof(ClockAsk) == 24);

struct ClockAnswer {
  /// With this as `asked_at_us`, the message answers nothing, and asks a driver for a tick.
  static constexpr std::uint64_t kWantsTick = kClockReadingEnd - 1;

  u64le epoch;        // of the client that has asked
  u64le asked_at_us;  // as in the question
  u64le calendar_us;  // since 1970
};
static_assert(sizeof(ClockAnswer) == 24);

}  // namespace annulus::consensus
