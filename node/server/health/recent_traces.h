// Picks the typical and the slowest batches from the traces that this process has collected.
#pragma once

#include "consensus/learner/trace_collector.h"
#include "node/server/health/cluster_view.h"
#include "node/server/status/trace_report.h"

namespace annulus::tools {

/// Its query is the number of seconds to look back.
constexpr const char* kTraceReportPath = "/trace.json";
constexpr int kTraceSeconds = 10;

/// Reports what has ended between `since` and `now`.
TraceReport trace_report(const ClusterView& view, const consensus::RecentTraces& traces,
                         const dataplane::RecentStalls& stalls, Nanos since, Nanos now);

}  // namespace annulus::tools
