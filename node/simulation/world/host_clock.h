// The clocks of a simulated machine. Its calendar clock can be set wrongly, and its steady clock
// has an origin and a pace of its own.
#pragma once

#include <cstdint>
#include <functional>
#include <utility>

#include "consensus/clock/host_clock.h"
#include "dataplane/clock.h"

namespace annulus::sim {

/// Returns the right calendar time at a moment of a run.
constexpr std::int64_t true_time_ms(Nanos now) { return 1'800'000'000'000 + now / kMillisecond; }

class SimHostClock final : public consensus::HostClock {
 public:
  /// `now` returns the simulated time.
  explicit SimHostClock(std::function<Nanos()> now) : now_(std::move(now)) {}

  std::int64_t calendar_us() const override {
    return (true_time_ms(0) + error_ms) * 1'000 + now_() / kMicrosecond;
  }
  std::int64_t steady_us() const override {
    const std::int64_t elapsed_us = now_() / kMicrosecond;
    return origin_us + elapsed_us + elapsed_us * drift_ppm / 1'000'000;
  }

  std::int64_t error_ms = 0;  // It may change at any time.
  // These two must stay the same while a node runs on the machine.
  std::int64_t origin_us = 0;
  std::int64_t drift_ppm = 0;

 private:
  std::function<Nanos()> now_;
};

}  // namespace annulus::sim
