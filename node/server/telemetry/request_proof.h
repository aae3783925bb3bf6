// Adds a proof of the cluster's secret to a request for a node's unix socket. request_guard.h has
// the node's side.
#pragma once

#include <string>

#include "node/config.h"

namespace annulus::tools {

/// Returns "PATH?QUERY" with a proof that the node behind `socket_path` accepts
/// once, or without one if the cluster has no secret.
Result<std::string> prove_request(const ClusterConfig& cluster, const std::string& socket_path,
                                  const std::string& path, const std::string& query);

}  // namespace annulus::tools
