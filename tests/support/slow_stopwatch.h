// Makes every call of a service seem to take a chosen time, as EngineOptions::stopwatch.
#pragma once

#include "dataplane/clock.h"

namespace annulus::support {

struct SlowStopwatch final : dataplane::Clock {
  Nanos now() override { return time += per_call; }

  Nanos per_call = 0;
  Nanos time = 0;
};

}  // namespace annulus::support
