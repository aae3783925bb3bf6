// The run of `annulus sim --leases`: the holder of a read lease is cut off, paused, replaced or
// killed, on servers whose clocks drift, and no read may be stale (docs/internals/testing.md).
#pragma once

#include "tests/sim/run.h"

namespace annulus::sim {

RunReport run_leases(const RunOptions& options);

}  // namespace annulus::sim
