// Keeps a node from opening data of a feature level that is not served while an older release still
// runs the cluster. Opening would change the files, and this release would then raise the level.
// start_node() calls it before it opens any file.
#pragma once

#include "node/server/node_start.h"

namespace annulus::tools {

/// Returns at once unless the node's data or its members are of such a level. Otherwise it waits
/// until enough of the other nodes have answered, and fails if one is of an older release. Returns
/// false if the start was cancelled.
Result<bool> expect_no_older_node(NodeContext& context);

}  // namespace annulus::tools
