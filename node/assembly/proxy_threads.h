// How many threads each proxy of a process has, and the endpoints at which they talk to the
// cluster. The first thread is the node itself, and each further one is a client beside it.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "dataplane/core_map.h"
#include "node/assembly/server.h"
#include "node/config.h"

namespace annulus::tools {

/// `nodes` are those of the process, and include `proxy`.
std::uint32_t proxy_threads_of(const ProcessConfig& process, std::span<const NodeConfig> nodes,
                               const NodeConfig& proxy, const dataplane::Host& host);

/// Returns the server with one more node at its end for each further thread of its proxies. Such a
/// node has its proxy's name and IP address, its own UDP port, and no id.
Server with_proxy_threads(const Config& config, const Server& server);

/// Fails if the result of with_proxy_threads() has more nodes than its DPDK port can serve.
Status expect_threads_fit_port(const Config& config, const Server& with_threads);

}  // namespace annulus::tools
