// The run of `annulus sim --leases`: the holder of a read lease is cut off, paused, replaced or
// killed, on servers whose clocks drift, and no read may be stale (docs/internals/simulator.md).
#pragma once

#include "node/config.h"
#include "tests/sim/run.h"

namespace annulus::sim {

/// Every third seed is a run_halts(), with the settings of a file that does not vouch for clocks.
RunReport run_leases(const RunOptions& options);

/// Machines are also halted together with their clocks. They read as `process` says.
RunReport run_halts(const RunOptions& options, const tools::ProcessConfig& process);

}  // namespace annulus::sim
