// The text of `annulus trace`.
#pragma once

#include <vector>

#include "node/server/status/trace_report.h"
#include "tools/cli/top/screen.h"

namespace annulus::tools {

/// `reports` are those of this machine's processes, for the last `seconds`.
Screen render_traces(const std::vector<TraceReport>& reports, int seconds);

}  // namespace annulus::tools
