// Three servers with wrong clocks, crashes and power cuts, whose clients give keys times to live.
// In half of the seeds a majority with right clocks always runs, and nothing may change an expiry
// or the calendar time. In the others no key may expire early, and all must be right in the end.
#pragma once

#include "tests/sim/run.h"

namespace annulus::sim {

RunReport run_clocks(const RunOptions& options);

}  // namespace annulus::sim
