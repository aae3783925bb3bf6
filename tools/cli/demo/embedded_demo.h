// The second part of `annulus demo`: clusters within this process, under the checked load of native
// clients and of a Redis client.
#pragma once

#include "node/server/process/signals.h"
#include "tools/cli/demo/demo_report.h"

namespace annulus::tools {

/// Runs each workload for `seconds`, and adds it to the report. It leaves nothing running.
Result<EmbeddedResult> run_embedded_demo(double seconds, const StopSignals& signals,
                                         DemoReport& report);

}  // namespace annulus::tools
