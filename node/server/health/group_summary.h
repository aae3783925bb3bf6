// The servers, memory and load of each group of a divided cluster, from the answers of its nodes.
// `cluster status`, `top` and the status page show the same summary.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "node/config.h"

namespace annulus::tools {

/// Takes a report of cluster_report.h, and returns {"refused_at_border", "groups": [{"partitions",
/// "servers": [name...], "silent": [name...], "stores": {service: {"used_bytes", "limit_bytes"}},
/// "executed_per_second"}]}. A group's figures are the highest of its replicas. The groups are in
/// the order of their partitions, and there are none unless there are several.
nlohmann::json summarize_groups(const ClusterConfig& cluster, const nlohmann::json& report);

/// Returns a line for each group of a summary, and one for the refused commands.
std::vector<std::string> group_lines(const nlohmann::json& summary);

}  // namespace annulus::tools
