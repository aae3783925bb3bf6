// The text of `annulus trace`.
#pragma once

#include <string>
#include <vector>

#include "node/server/status/trace_report.h"
#include "tools/cli/top/screen.h"

namespace annulus::tools {

/// `reports` cover the last `seconds`, and `place` says where their processes run.
Screen render_traces(const std::vector<TraceReport>& reports, int seconds,
                     const std::string& place = "this machine");

}  // namespace annulus::tools
