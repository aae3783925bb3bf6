// Which members a node starts with. The configuration file only says who founded the cluster, and
// its tables may have been deleted since. What the cluster says therefore takes precedence.
#pragma once

#include "node/server/node_start.h"

namespace annulus::tools {

/// Fails if most acceptors say at once that they run another founding than that of the node's data.
/// The node would find that out by itself, but only after it has opened its files for writing.
Status expect_same_founding(NodeContext& context);

/// Sets `context.ring`, and the id of a replica, for a node that is about to be made. It may ask
/// the acceptors, and waits for them briefly.
void choose_members(NodeContext& context);

/// Lets a running standby record the acceptors for its next start. It does nothing for other nodes.
void note_standby_members(const NodeContext& context, const Node& node);

/// Makes `members` those that the replica starts with. Returns false, and changes nothing, unless
/// they are newer than its present ones and list a replica at its address.
bool take_replica_place(NodeContext& context, const consensus::Configuration& members);

}  // namespace annulus::tools
