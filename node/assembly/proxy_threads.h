// The endpoints at which the threads of a proxy talk to the cluster. The first thread is the node
// itself, and each further one is a client beside it.
#pragma once

#include "node/assembly/server.h"
#include "node/config.h"

namespace annulus::tools {

/// Returns the server with one more node at its end for each further thread of its proxies. Such a
/// node has its proxy's name and IP address, its own UDP port, and no id.
Server with_proxy_threads(const Config& config, const Server& server);

}  // namespace annulus::tools
