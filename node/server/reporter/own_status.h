// Composes the status that a node publishes about itself: while it waits for its place among the
// members, and from a snapshot once it runs.
#pragma once

#include <string>

#include "node/config.h"
#include "node/server/status/node_snapshot.h"
#include "node/server/status/node_status.h"

namespace annulus::tools {

/// Sets the release that all statuses name, as in "0.2.0, commit 0123456". Call it at the start.
void name_release(const std::string& release);

/// Returns the JSON status of a node that has no place among the members yet.
std::string candidate_status(const NodeConfig& node, const std::string& waits);
/// Returns the JSON status of a replica that waits to be admitted, which says how much state it can
/// hold.
std::string joining_replica_status(const ClusterConfig& cluster, const NodeConfig& node);

/// Returns the status of a running node. `snapshot` is of that node.
NodeStatus running_status(const ClusterConfig& cluster, const NodeConfig& node,
                          const NodeSnapshot& snapshot);
/// Returns the status as JSON, with its lists shortened if it would not fit into a frame.
std::string status_for_frame(NodeStatus status);

/// Whether the figures are of a replica that holds only a part of the state.
bool holds_part_of_state(const ClusterConfig& cluster, const NodeFigures& figures);

}  // namespace annulus::tools
