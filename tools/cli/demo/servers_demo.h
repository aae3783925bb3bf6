// The first part of `annulus demo`: the reference cluster under load, whose coordinator is killed
// and restarted. It uses UDP in a build without DPDK, and memory where logs cannot be written.
#pragma once

#include "node/server/process/signals.h"
#include "tools/cli/demo/demo_report.h"

namespace annulus::tools {

/// Runs each workload for `seconds`, and adds it to the report. It leaves nothing running.
Result<FailoverResult> run_servers_demo(double seconds, const StopSignals& signals,
                                        DemoReport& report);

}  // namespace annulus::tools
