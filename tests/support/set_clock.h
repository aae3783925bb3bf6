// A machine's steady clock that stands at whatever time a test sets.
#pragma once

#include "consensus/clock/host_clock.h"

namespace annulus::support {

struct SetClock final : consensus::HostClock {
  std::int64_t calendar_us() const override { return 0; }
  std::int64_t steady_us() const override { return now_us; }

  std::int64_t now_us = 1'000'000;
};

}  // namespace annulus::support
