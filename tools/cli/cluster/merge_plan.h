// Checks whether one group of replicas can take the partitions of another. A merge cannot be called
// off, so whatever would make it fail is refused before it begins.
#pragma once

#include <vector>

#include "consensus/membership/membership.h"
#include "node/config.h"
#include "node/server/status/cluster_report.h"

namespace annulus::tools {

/// Returns the change to ask for. The first of `takers` is a member.
Result<consensus::Change> plan_merge(const Config& config, const std::vector<NodeConfig>& takers,
                                     consensus::PartitionMask moved, const MemberList& members,
                                     const std::vector<NodeReport>& nodes);

}  // namespace annulus::tools
