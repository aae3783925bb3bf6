#include "node/assembly/proxy_threads.h"

#include <algorithm>

#include "dataplane/dpdk/dpdk.h"
#include "node/assembly/transports.h"

namespace annulus::tools {
namespace {

constexpr std::uint32_t kCpusPerProxyThread = 4;
constexpr std::uint32_t kAutomaticProxyThreadsMax = 8;
constexpr std::uint32_t kNodeEndpointsMax = dataplane::kDpdkRolesMax - kServerToolEndpoints;

/// Over kernel UDP further threads need ports that a firewall may block, and a port with a fixed
/// `memory_mib` may have no room for them, so the operator has to ask for them there.
std::uint32_t automatic_proxy_threads(std::span<const NodeConfig> nodes, const NodeConfig& proxy,
                                      const dataplane::Host& host) {
  if (proxy.device.empty() || proxy.dpdk.memory_mib.value_or(0) != 0) return 1;
  auto cpus = static_cast<std::uint32_t>(host.cpus.size());
  if (host.quota > 0) cpus = std::min(cpus, static_cast<std::uint32_t>(host.quota));
  const auto proxies =
      static_cast<std::uint32_t>(std::ranges::count(nodes, NodeKind::kProxy, &NodeConfig::kind));
  const auto endpoints_left =
      kNodeEndpointsMax - std::min(static_cast<std::uint32_t>(nodes.size()), kNodeEndpointsMax);
  return std::clamp(cpus / host.processes / kCpusPerProxyThread / proxies, 1U,
                    std::min(kAutomaticProxyThreadsMax, 1 + endpoints_left / proxies));
}

/// The ports above those of the nodes at an IP address are dealt out to its proxies in turn, so
/// that processes with different numbers of threads cannot choose the same. `thread` begins at 1.
std::uint16_t port_of_thread(const ClusterConfig& cluster, const NodeConfig& proxy,
                             std::uint32_t thread) {
  constexpr std::uint16_t kPortFirst = 1'024;
  constexpr std::uint16_t kPortLast = 65'000;  // A server's tools use the highest ports.
  // On the loopback interface no firewall needs to know them, and many programs compete for ports.
  if (proxy.address.address >> 24U == dataplane::kLoopback >> 24U) return 0;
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

std::uint32_t proxy_threads_of(const ProcessConfig& process, std::span<const NodeConfig> nodes,
                               const NodeConfig& proxy, const dataplane::Host& host) {
  if (process.proxy_threads != 0) return process.proxy_threads;
  for (const std::string& role : {proxy.name + ".proxy", std::string("proxy")}) {
    const auto entry = process.cores.find(role);
    if (entry == process.cores.end() || entry->second == "auto") continue;
    const auto cpus = dataplane::parse_cpu_list(entry->second);
    if (!cpus) return 1;  // The list is refused where the stages are placed.
    return std::min(static_cast<std::uint32_t>(cpus->size()), kProxyThreadsMax);
  }
  return automatic_proxy_threads(nodes, proxy, host);
}

Server with_proxy_threads(const Config& config, const Server& server) {
  const dataplane::Host host = host_of(config.cluster, server);
  Server extended = server;
  for (const NodeConfig& node : server.nodes) {
    if (node.kind != NodeKind::kProxy) continue;
    const std::uint32_t threads = proxy_threads_of(config.process, server.nodes, node, host);
    for (std::uint32_t thread = 1; thread < threads; ++thread) {
      NodeConfig& further = extended.nodes.emplace_back(node);
      further.id = consensus::kNoNode;
      further.address.port = port_of_thread(config.cluster, node, thread);
    }
  }
  return extended;
}

Status expect_threads_fit_port(const Config& config, const Server& with_threads) {
  const std::size_t count = with_threads.nodes.size();
  if (config.cluster.transport != TransportKind::kDpdk || count <= kNodeEndpointsMax) return {};
  return Error{config.path + ": '" + with_threads.name + "' has " + std::to_string(count) +
               " acceptors, replicas and proxy threads, but at most " +
               std::to_string(kNodeEndpointsMax) +
               " can share a port; lower 'proxy_threads' in [process]"};
}

}  // namespace annulus::tools
