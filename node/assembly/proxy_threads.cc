#include "node/assembly/proxy_threads.h"

#include <algorithm>

#include "dataplane/hosts/host_id.h"
#include "dataplane/transport.h"

namespace annulus::tools {
namespace {

/// The ports above those of the nodes at an IP address are dealt out to its proxies in turn, so
/// that processes with different numbers of threads cannot choose the same. `thread` begins at 1.
std::uint16_t port_of_thread(const ClusterConfig& cluster, const NodeConfig& proxy,
                             std::uint32_t thread) {
  constexpr std::uint16_t kPortFirst = 1'024;
  constexpr std::uint16_t kPortLast = 65'000;  // A server's tools use the highest ports.
  // On the loopback interface no firewall needs to know them, and many programs compete for ports.
  const bool is_loopback = dataplane::is_loopback(proxy.address.address);
  if (is_loopback && cluster.transport == TransportKind::kUdp) return 0;
  dataplane::Endpoint endpoint = proxy.address;
  std::uint32_t proxies = 0;
  std::uint32_t position = 0;
  for (const NodeConfig& node : cluster.nodes) {
    if (node.address.address != endpoint.address) continue;
    endpoint.port = std::max(endpoint.port, node.address.port);
    if (node.name == proxy.name) position = proxies;
    if (node.kind == NodeKind::kProxy) ++proxies;
  }
  for (std::uint32_t left = (thread - 1) * proxies + position + 1; left > 0;) {
    endpoint.port = endpoint.port >= kPortLast ? kPortFirst : endpoint.port + 1;
    const bool is_taken = endpoint.port == cluster.group.port ||
                          std::ranges::count(cluster.nodes, endpoint, &NodeConfig::address) != 0;
    if (!is_taken) --left;
  }
  return endpoint.port;
}

}  // namespace

Server with_proxy_threads(const Config& config, const Server& server) {
  Server extended = server;
  for (const NodeConfig& node : server.nodes) {
    if (node.kind != NodeKind::kProxy) continue;
    for (std::uint32_t thread = 1; thread < config.process.proxy_threads; ++thread) {
      NodeConfig& further = extended.nodes.emplace_back(node);
      further.id = consensus::kNoNode;
      further.address.port = port_of_thread(config.cluster, node, thread);
    }
  }
  return extended;
}

}  // namespace annulus::tools
