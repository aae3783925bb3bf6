// `annulus node --auto` for an initial acceptor without a log: it runs a FoundingNode, and tells
// the operator for whom it waits. start_node() calls this before it makes the log.
#pragma once

#include "node/server/node_start.h"

namespace annulus::tools {

/// Waits for the verdict, and then sets `bootstrap` or `join` in the context's flags. Returns false
/// if the start was cancelled first.
Result<bool> choose_bootstrap_or_join(NodeContext& context);

}  // namespace annulus::tools
