// The process of `annulus node`: runs the nodes of one server on shared cores, with one network
// port and one metrics port.
#pragma once

#include "node/assembly/server.h"
#include "node/server/node_start.h"

namespace annulus::tools {

/// The log line after a node's name when the node has ended but its process has not.
constexpr const char* kEndedAlone = ": has ended; the other nodes of this process keep running";

/// Returns the exit status once a signal has stopped the nodes or all of them have ended, and has
/// printed every error. A node that cannot start stops the others; one that fails later does not.
int run_server(const Config& config, const Server& server, StartFlags flags);

}  // namespace annulus::tools
