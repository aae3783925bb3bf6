// The simulator's founding mode. Three servers with empty disks start, crash and lose links in a
// random order, and one loses its disk. Then the disks of some or all are absent, and come back.
// Every start is that of `annulus node --auto`, or in some runs of --bootstrap. No write may be
// lost, no two acceptors may decide differently, and in the end all three must be members.
#pragma once

#include "tests/sim/run.h"

namespace annulus::sim {

RunReport run_founding(const RunOptions& options);

}  // namespace annulus::sim
