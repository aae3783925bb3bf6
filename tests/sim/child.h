// A run in a process of its own, so that one that trips a CHECK, or worse, is an outcome too.
#pragma once

#include "tests/sim/defects/defect.h"
#include "tests/sim/run.h"

namespace annulus::sim {

/// The report has only the first line of the failure, or the counters if nothing went wrong.
RunReport run_in_child(const RunOptions& options, Defect defect = Defect::kNone);

}  // namespace annulus::sim
