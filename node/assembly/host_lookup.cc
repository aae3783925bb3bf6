#include "node/assembly/host_lookup.h"

#include <vector>

#include "dataplane/hosts/host_id.h"
#include "dataplane/hosts/resolver.h"
#include "dataplane/hosts/socket_address.h"
#include "dataplane/udp/udp_socket.h"
#include "node/remote_cluster.h"

namespace annulus::tools {

void resolve_hosts(const ClusterConfig& cluster) {
  std::vector<std::uint32_t> hosts;
  hosts.reserve(cluster.nodes.size());
  for (const NodeConfig& node : cluster.nodes) hosts.push_back(node.address.address);
  dataplane::resolve_nodes(hosts);
}

bool is_on_this_machine(const NodeConfig& node) {
  const Result<dataplane::Endpoint> resolved = dataplane::resolve(node.address);
  return resolved && dataplane::is_own_address(resolved->address);
}

Status check_own_names(const ClusterConfig& cluster, const Server& server) {
  resolve_hosts(cluster);
  for (const NodeConfig& node : server.nodes) {
    if (!dataplane::is_host_id(node.address.address)) continue;
    const Result<dataplane::Endpoint> resolved = dataplane::resolve(node.address);
    if (!resolved) return resolved.error();
    if (cluster.transport != TransportKind::kUdp || is_on_this_machine(node)) continue;
    return Error{"the host '" + dataplane::host_text(node.address.address) + "' is at " +
                 dataplane::host_text(resolved->address) +
                 ", which is not an address of this machine; start " + server.name +
                 " there, or correct DNS or /etc/hosts"};
  }
  return {};
}

Result<dataplane::Endpoint> address_towards_cluster(const ClusterConfig& cluster) {
  resolve_hosts(cluster);
  for (const NodeConfig& node : cluster.nodes) {
    if (!dataplane::SocketAddress::of(node.address).empty()) return address_towards(node.address);
  }
  return address_towards(cluster.nodes.front().address);
}

}  // namespace annulus::tools
