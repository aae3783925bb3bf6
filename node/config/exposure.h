// What a process opens to other machines, and the protection that it needs for that. A server
// checks this before it opens any port, and `config check` and `doctor` report the same.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "node/config.h"

namespace annulus::tools {

/// Whether other machines can send packets to the node. A host name may come to stand for any
/// address, so only "localhost" counts as loopback.
bool is_on_network(const ClusterConfig& cluster, const NodeConfig& node);

/// Returns a port of the proxy that other machines reach, and that needs neither a password nor a
/// client certificate. Its port is 0 if there is none.
dataplane::Endpoint unprotected_port(const NodeConfig& proxy);

/// Returns the reasons why these nodes of the file must not start, each with the line to write.
std::vector<std::string> exposure_faults(const Config& config, std::span<const NodeConfig> nodes);

/// Returns `metrics` of [process] for the process of `nodes`. A wildcard in it stands for the
/// address of their Redis port, or without one for their own address.
dataplane::Endpoint metrics_endpoint(const Config& config, std::span<const NodeConfig> nodes);

}  // namespace annulus::tools
