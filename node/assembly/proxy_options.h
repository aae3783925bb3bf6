// Turns a proxy's part of the configuration into the options of proxy::Proxy.
#pragma once

#include "dataplane/result.h"
#include "node/config.h"
#include "proxy/state/shared_state.h"

namespace annulus::tools {

/// Fails if a password file cannot be used.
Result<proxy::ProxyOptions> proxy_options(const ClusterConfig& cluster, const NodeConfig& node);

}  // namespace annulus::tools
