// `kill` returns before its process has ended: a node that is started right after it finds its port
// and its name still taken.
#pragma once

#include "node/config.h"

namespace annulus::tools {

/// Gives whoever has the node's port or telemetry socket five seconds to end. If they are taken
/// even then, opening them says so.
void await_predecessor(const Config& config, const NodeConfig& node);

}  // namespace annulus::tools
