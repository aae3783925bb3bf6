// Resolves the host names of a configuration for a process that is starting. These calls may block.
#pragma once

#include "dataplane/result.h"
#include "node/assembly/server.h"
#include "node/config.h"

namespace annulus::tools {

/// Looks up the hosts of all nodes, and waits up to two seconds for them. A name that does not
/// resolve gets a warning. Call this before resolving the address of a single node.
void resolve_hosts(const ClusterConfig& cluster);

/// Returns whether the kernel has the node's address. resolve_hosts() must have been called.
bool is_on_this_machine(const NodeConfig& node);

/// Fails unless the names of the server's nodes resolve and, over UDP, lead to this machine.
Status check_own_names(const ClusterConfig& cluster, const Server& server);

/// Returns this machine's address on the route to any of the nodes, with a port that is free.
Result<dataplane::Endpoint> address_towards_cluster(const ClusterConfig& cluster);

}  // namespace annulus::tools
