// Checks whether one group of replicas can take the partitions of another. A merge cannot be called
// off, so whatever would make it fail is refused before it begins.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <vector>

#include "consensus/membership/membership.h"
#include "node/config.h"

namespace annulus::tools {

/// Returns the change to ask for. The first of `takers` is a member. `members` are as in
/// members_answer.h, and `nodes` as in cluster_report.h.
Result<consensus::Change> plan_merge(const Config& config, const std::vector<NodeConfig>& takers,
                                     consensus::PartitionMask moved, const nlohmann::json& members,
                                     const nlohmann::json& nodes);

}  // namespace annulus::tools
