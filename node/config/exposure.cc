#include "node/config/exposure.h"

#include <algorithm>
#include <cstdlib>

#include "dataplane/hosts/host_id.h"
#include "node/config/program_name.h"

namespace annulus::tools {
namespace {

constexpr const char* kTrustAdvice =
    ". If only trusted machines can reach that address, write trusted_network = true in [process] "
    "instead";

bool is_public_port(const dataplane::Endpoint& listen) {
  return listen.port != 0 && !dataplane::is_loopback(listen.address);
}

bool has_environment_password() {
  const char* const password = std::getenv("ANNULUS_PASSWORD");
  return password != nullptr && *password != '\0';
}

}  // namespace

bool is_on_network(const ClusterConfig& cluster, const NodeConfig& node) {
  return cluster.transport != TransportKind::kLocal &&
         !dataplane::is_loopback(node.address.address) && !node.device.starts_with("net_memif");
}

dataplane::Endpoint unprotected_port(const NodeConfig& proxy) {
  if (!proxy.password_file.empty() || !proxy.tls.client_ca_file.empty() ||
      has_environment_password()) {
    return {};
  }
  if (is_public_port(proxy.listen)) return proxy.listen;
  const SentinelConfig& sentinel = proxy.sentinel;
  if (is_public_port(sentinel.listen) && sentinel.password_file.empty()) return sentinel.listen;
  return {};
}

std::vector<std::string> exposure_faults(const Config& config, std::span<const NodeConfig> nodes) {
  std::vector<std::string> faults;
  const bool is_trusted = config.process.trusted_network;
  const auto reached = std::ranges::find_if(
      nodes, [&](const NodeConfig& node) { return is_on_network(config.cluster, node); });
  if (reached != nodes.end() && config.cluster.secret_file.empty() && !is_trusted) {
    faults.push_back(config.path + ": " + reached->name + " at " + to_string(reached->address) +
                     " has no secret, so whoever can send packets to it could read and change all "
                     "data. Create one with `" +
                     program_name() +
                     " keygen cluster.key`, and write secret_file = \"cluster.key\" in [cluster] "
                     "on all machines" +
                     kTrustAdvice);
  }
  // A single server whose Redis port is on loopback is an experiment, as `dev` is.
  bool is_deployed =
      is_trusted || (reached != nodes.end() && config.cluster.count(NodeKind::kAcceptor) > 1);
  for (const NodeConfig& node : nodes) {
    is_deployed = is_deployed || is_public_port(node.listen);
    const dataplane::Endpoint open = unprotected_port(node);
    if (open.port == 0 || is_trusted) continue;
    faults.push_back(config.path + ": " + node.name + " has no password, so whoever reaches " +
                     to_string(open) +
                     " could run any command there. Put one into a file, and write "
                     "password_file = \"redis-password\" in [server_defaults] or in the proxy's "
                     "table, or require certificates with 'tls_client_ca_file'" +
                     kTrustAdvice);
  }
  if (is_deployed && config.has_default_durability) {
    faults.push_back(config.path +
                     ": a cluster on a network must name its durability. Write durability = "
                     "\"disk\" in [cluster], or durability = \"memory\" if all data may be lost "
                     "when the servers stop. A cluster that has run without this key has "
                     "\"memory\"");
  }
  return faults;
}

dataplane::Endpoint metrics_endpoint(const Config& config, std::span<const NodeConfig> nodes) {
  CHECK(!nodes.empty());
  dataplane::Endpoint metrics = config.process.metrics;
  if (metrics.port == 0 || !dataplane::is_wildcard(metrics.address)) return metrics;
  const auto proxy = std::ranges::find(nodes, NodeKind::kProxy, &NodeConfig::kind);
  if (proxy != nodes.end()) {
    if (!dataplane::is_wildcard(proxy->listen.address)) metrics.address = proxy->listen.address;
  } else if (config.cluster.transport == TransportKind::kUdp) {
    // The kernel does not have the address of a DPDK port.
    metrics.address = nodes.front().address.address;
  } else if (const ServerConfig* const server = config.cluster.server_of(nodes.front().name)) {
    if (!dataplane::is_wildcard(server->client_address)) metrics.address = server->client_address;
  }
  return metrics;
}

}  // namespace annulus::tools
