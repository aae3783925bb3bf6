// Runs the Traffic of a native client for one line of the demo's report.
#pragma once

#include "node/server/process/signals.h"
#include "tools/cli/demo/demo_report.h"
#include "tools/cli/demo/traffic.h"

namespace annulus::tools {

/// Another thread polls `traffic`, which is idle again when this returns. `what` names the result.
Result<WorkloadResult> time_traffic(const std::string& what, Traffic& traffic, double seconds,
                                    const StopSignals& signals);

}  // namespace annulus::tools
