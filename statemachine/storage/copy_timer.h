// Times the segments that a write has to copy for a checkpoint before it may change them. The write
// is not to blame for that time, so its worker leaves it out of the command's cost.
#pragma once

#include "dataplane/clock.h"

namespace annulus::statemachine {

struct CopyTimer {
  dataplane::Clock* stopwatch = nullptr;
  Nanos spent = 0;
};

/// It is null unless this thread is in a call of a service that is being timed.
[[gnu::tls_model("initial-exec")]] inline thread_local constinit CopyTimer* copy_timer = nullptr;

template <typename Copy>
void time_copy(const Copy& copy) {
  CopyTimer* const timer = copy_timer;
  if (timer == nullptr) return copy();
  const Nanos began = timer->stopwatch->now();
  copy();
  timer->spent += timer->stopwatch->now() - began;
}

}  // namespace annulus::statemachine
