#include "node/assembly/proxy_options.h"

#include <algorithm>
#include <string>
#include <utility>

#include "dataplane/hosts/host_id.h"
#include "dataplane/hosts/resolver.h"
#include "node/services.h"
#include "proxy/protocol/users/password.h"

namespace annulus::tools {
namespace {

Result<std::string> address_to_listen_at(const dataplane::Endpoint& endpoint) {
  const Result<dataplane::Endpoint> resolved = dataplane::resolve(endpoint);
  if (!resolved) return resolved.error();
  return dataplane::host_text(resolved->address);
}

/// A proxy that listens on all addresses is probed at its `announce_host`. That may belong to
/// another machine, but the proxy then cannot send from it, and so sends no probes.
std::uint32_t probe_address(const NodeConfig& node) {
  std::uint32_t address = node.listen.address;
  if (dataplane::is_wildcard(address)) {
    const Result<std::uint32_t> host = dataplane::parse_host(node.sentinel.announce_host);
    if (host) address = *host;
  }
  const std::uint32_t sentinel = node.sentinel.listen.address;
  const bool has_both_ports = sentinel == address || dataplane::is_wildcard(sentinel);
  if (dataplane::is_loopback(address) || dataplane::is_wildcard(address)) return 0;
  return has_both_ports && address != node.address.address ? address : 0;
}

std::uint16_t member_port(const ClusterConfig& cluster, const NodeConfig& proxy) {
  const ServerConfig* const server = cluster.server_of(proxy.name);
  for (const NodeConfig& node : cluster.nodes) {
    const bool is_beside = server != nullptr && cluster.server_of(node.name) == server &&
                           node.address.address == proxy.address.address;
    if (is_beside && node.kind != NodeKind::kProxy) return node.address.port;
  }
  return 0;
}

proxy::AnnouncedProxy announced(const ClusterConfig& cluster, const NodeConfig& node) {
  const std::string& host = node.sentinel.announce_host;
  return {.member = {node.id, node.address},
          .host = host.empty() ? dataplane::host_text(node.listen.address) : host,
          .redis_port = node.listen.port,
          .sentinel_port = node.sentinel.listen.port,
          .probe_address = probe_address(node),
          .member_port = member_port(cluster, node)};
}

Result<proxy::SentinelOptions> sentinel_options(const ClusterConfig& cluster,
                                                const NodeConfig& node) {
  const Result<std::string> address = address_to_listen_at(node.sentinel.listen);
  if (!address) return address.error();
  proxy::SentinelOptions options{.address = *address,
                                 .master_name = cluster.sentinel_name,
                                 .self = announced(cluster, node),
                                 .spreads_clients = cluster.sentinel_spread,
                                 .reports_replicas = cluster.sentinel_replica_role};
  options.clients_max = std::max(options.clients_max, node.maxclients);
  if (!node.sentinel.password_file.empty()) {
    auto password = proxy::password_of_file(node.sentinel.password_file);
    if (!password) return password.error();
    options.password = std::move(password).value();
    options.password_file = node.sentinel.password_file;
  }
  for (const NodeConfig& other : cluster.nodes) {
    if (other.sentinel.listen.port == 0 || other.id == node.id) continue;
    options.others.push_back(announced(cluster, other));
  }
  return options;
}

std::vector<proxy::OwnService> own_services(const ClusterConfig& cluster) {
  std::vector<proxy::OwnService> own;
  for (const ServiceConfig& service : cluster.services) {
    const ServiceMaker* const maker = find_service(service.name);
    if (maker == nullptr || maker->redis) continue;
    own.push_back({service.name, service_id(cluster.services, service.name), maker->has_entities,
                   maker->quotes_arguments});
  }
  return own;
}

}  // namespace

Result<proxy::ProxyOptions> proxy_options(const ClusterConfig& cluster, const NodeConfig& node) {
  proxy::ProxyOptions options;
  const Result<std::string> address = address_to_listen_at(node.listen);
  if (!address) return address.error();
  options.address = *address;
  options.port = node.listen.port;
  options.clients_max = node.maxclients;
  options.idle_timeout_seconds = node.timeout_seconds;
  options.deadline = node.command_deadline_ms * kMillisecond;
  options.waits_while_unready = node.wait_while_unready;
  options.overrides_default_user = node.override_default_user;
  options.trusts_stale_users = node.trust_stale_users;
  options.is_durable = cluster.durability == Durability::kDisk;
  options.services = {.kv = service_id(cluster.services, "kv"),
                      .btree = service_id(cluster.services, "btree")};
  options.own_services = own_services(cluster);
  for (const ServiceConfig& service : cluster.services) {
    if (const auto policy = proxy::parse_policy(service.maxmemory_policy)) {
      options.eviction_policy = *policy;
    }
  }
  auto password = proxy::read_password(node.password_file);
  if (!password) return password.error();
  options.password = std::move(password).value();
  options.password_file = node.password_file;
  options.tls = {node.tls.cert_file, node.tls.key_file, node.tls.client_ca_file};
  if (node.sentinel.listen.port == 0) return options;
  auto sentinel = sentinel_options(cluster, node);
  if (!sentinel) return sentinel.error();
  options.sentinel = std::move(sentinel).value();
  return options;
}

}  // namespace annulus::tools
