// Turns the options of an in-process Cluster into its configuration: the nodes, their names and
// their addresses. Used by cluster.cc.
#pragma once

#include <cstdint>
#include <vector>

#include "node/cluster.h"
#include "node/config.h"

namespace annulus::tools {

/// Fails if no cluster can be made from these options.
Status check_cluster_options(const ClusterOptions& options);

/// The configuration of a new cluster, with a random id. `options` have passed the check.
ClusterConfig local_cluster_config(const ClusterOptions& options);

/// The addresses of the nodes in the order of `config.nodes`, followed by those of the clients.
std::vector<dataplane::Endpoint> local_endpoints(const ClusterConfig& config,
                                                 std::uint32_t clients);

/// A proxy that has the address of client number `client`, counted from 0.
NodeConfig local_proxy_config(std::uint32_t client);

}  // namespace annulus::tools
