// What the kernel has counted for a thread. A CostMeter finds by it how long a call was off the
// CPU.
#pragma once

#include <cstdint>

#include "dataplane/clock.h"

namespace annulus::statemachine {

struct ThreadUsage {
  Nanos on_cpu = 0;
  std::int64_t sleeps = 0;
  std::int64_t preemptions = 0;
};

/// Returns the figures of the calling thread, which takes two system calls.
ThreadUsage read_thread_usage();

}  // namespace annulus::statemachine
