// The initial members are the acceptors and replicas without `joins = true`: the members that a
// cluster is created with. Once it exists, their tables may be deleted as they leave, so a file
// that cannot create a cluster may still be right for one that runs.
#pragma once

#include "dataplane/result.h"
#include "node/config.h"

namespace annulus::tools {

std::uint32_t count_initial_members(const ClusterConfig& cluster, NodeKind kind);

/// Whether some node has `joins = true`, which shows that the cluster exists already.
bool has_joiners(const ClusterConfig& cluster);

/// Fails if the initial members cannot form a new cluster.
Status check_initial_members(const ClusterConfig& cluster);

}  // namespace annulus::tools
