// The servers, memory and load of each group of a divided cluster, from the answers of its nodes.
// `cluster status`, `top` and the status page show the same summary.
#pragma once

#include <string>
#include <vector>

#include "node/config.h"
#include "node/server/status/cluster_report.h"

namespace annulus::tools {

GroupSummary summarize_groups(const ClusterConfig& cluster, const ClusterReport& report);

/// Returns a line for each group of a summary, and one for the refused commands.
std::vector<std::string> group_lines(const GroupSummary& summary);

}  // namespace annulus::tools
