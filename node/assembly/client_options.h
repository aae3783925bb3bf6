// Derives a native client's options from the configuration.
#pragma once

#include <string>

#include "node/config.h"
#include "statemachine/client.h"

namespace annulus::tools {

/// What a native client needs to know of the cluster.
statemachine::ClientOptions client_options(const ClusterConfig& cluster, consensus::NodeId node,
                                           bool compress = false,
                                           const std::string& reads = "index");
/// Returns the options for a client that is not a cluster member, from its process settings.
statemachine::ClientOptions client_options(const ClusterConfig& cluster,
                                           const ProcessConfig& process);

}  // namespace annulus::tools
