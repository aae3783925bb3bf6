#include "node/assembly/server.h"

#include <algorithm>
#include <set>

#include "dataplane/dpdk/dpdk.h"
#include "dataplane/hosts/host_id.h"
#include "node/assembly/proxy_threads.h"
#include "node/assembly/transports.h"

namespace annulus::tools {
namespace {

std::vector<std::string> split_at_commas(const std::string& text) {
  std::vector<std::string> parts(1);
  for (const char c : text) {
    if (c == ',') {
      parts.emplace_back();
    } else {
      parts.back() += c;
    }
  }
  return parts;
}

Error unknown_name(const Config& config, const std::string& name) {
  std::vector<std::string> known;
  std::string servers;
  for (const NodeConfig& node : config.cluster.nodes) known.push_back(node.name);
  for (const ServerConfig& server : config.cluster.servers) {
    known.push_back(server.name);
    servers += (servers.empty() ? "; its servers are: " : ", ") + server.name;
  }
  const std::string near = name.empty() ? "" : nearest_name(name, known);
  return {config.path + ": has no node " + (servers.empty() ? "'" : "or server '") + name + "'; " +
          (near.empty() ? "its nodes are: " + config.cluster.names() + servers
                        : "did you mean '" + near + "'?")};
}

/// A process drives one DPDK port, which has one IP address.
Status expect_one_port(const Config& config, const Server& server) {
  if (config.cluster.transport != TransportKind::kDpdk) return {};
  constexpr std::size_t kNodesMax = dataplane::kDpdkRolesMax - 1;  // one is for `cluster status`
  if (server.nodes.size() > kNodesMax) {
    return Error{config.path + ": '" + server.name + "' has " +
                 std::to_string(server.nodes.size()) + " nodes, but at most " +
                 std::to_string(kNodesMax) + " can share a port; move some to another server"};
  }
  constexpr std::size_t kThreadsMax = dataplane::kDpdkRolesMax - kServerToolEndpoints;
  const std::size_t threads = with_proxy_threads(config, server).nodes.size();
  if (threads > server.nodes.size() && threads > kThreadsMax) {
    return Error{config.path + ": '" + server.name + "' has " + std::to_string(threads) +
                 " acceptors, replicas and proxy threads, but at most " +
                 std::to_string(kThreadsMax) +
                 " can share a port; lower 'proxy_threads' in [process]"};
  }
  const NodeConfig& first = server.nodes.front();
  for (const NodeConfig& node : server.nodes) {
    const char* difference = nullptr;
    if (node.eal != first.eal || node.dpdk != first.dpdk) difference = "DPDK settings";
    if (node.address.address != first.address.address) difference = "IP addresses";
    if (node.device != first.device) difference = "devices";
    if (difference == nullptr) continue;
    return Error{config.path + ": '" + first.name + "' and '" + node.name + "' have different " +
                 difference +
                 ", but a process drives one port with one IP address; list them in one "
                 "[[servers]] table, or start them as separate processes"};
  }
  return {};
}

}  // namespace

bool on_same_machine(const NodeConfig& a, const NodeConfig& b) {
  const auto never_leaves_machine = [](const NodeConfig& node) {
    return dataplane::is_loopback(node.address.address) || node.device.starts_with("net_memif");
  };
  return a.address.address == b.address.address ||
         (never_leaves_machine(a) && never_leaves_machine(b));
}

std::vector<Server> first_servers_of_machines(const ClusterConfig& cluster) {
  std::vector<Server> firsts;
  for (const Server& each : servers_of(cluster)) {
    const auto is_beside = [&each](const Server& other) {
      return on_same_machine(each.nodes.front(), other.nodes.front());
    };
    if (std::ranges::none_of(firsts, is_beside)) firsts.push_back(each);
  }
  return firsts;
}

Status expect_own_directories(const Config& config, const std::vector<NodeConfig>& nodes) {
  for (const NodeConfig& node : nodes) {
    const NodeConfig& first = *std::ranges::find(nodes, node.directory, &NodeConfig::directory);
    if (node.directory.empty() || first.name == node.name) continue;
    return Error{config.path + ": '" + first.name + "' and '" + node.name +
                 "' both have the directory '" + node.directory +
                 "'; to use both on this machine, give one of them another 'directory'"};
  }
  return {};
}

bool Server::has(const std::string& node) const {
  return std::ranges::count(nodes, node, &NodeConfig::name) != 0;
}

bool Server::has(NodeKind kind) const {
  return std::ranges::count(nodes, kind, &NodeConfig::kind) != 0;
}

Result<Server> find_server(const Config& config, const std::string& names) {
  const ClusterConfig& cluster = config.cluster;
  std::set<std::string> wanted;
  for (const std::string& name : split_at_commas(names)) {
    const auto table = std::ranges::find(cluster.servers, name, &ServerConfig::name);
    const bool is_server = table != cluster.servers.end();
    if (!is_server && cluster.find(name) == nullptr) return unknown_name(config, name);
    for (const std::string& node : is_server ? table->nodes : std::vector{name}) {
      if (wanted.insert(node).second) continue;
      return Error{"--name " + names + ": includes '" + node + "' twice; name each node once"};
    }
  }
  Server server{names, {}};
  for (const NodeConfig& node : cluster.nodes) {
    if (wanted.contains(node.name)) server.nodes.push_back(node);
  }
  if (Status shared = expect_one_port(config, server); !shared) return shared.error();
  if (Status own = expect_own_directories(config, server.nodes); !own) return own.error();
  return server;
}

std::vector<Server> servers_of(const ClusterConfig& cluster) {
  std::vector<Server> servers;
  for (const ServerConfig& table : cluster.servers) servers.push_back({table.name, {}});
  for (const NodeConfig& node : cluster.nodes) {
    if (const ServerConfig* table = cluster.server_of(node.name)) {
      servers[static_cast<std::size_t>(table - cluster.servers.data())].nodes.push_back(node);
    } else {
      servers.push_back({node.name, {node}});
    }
  }
  return servers;
}

}  // namespace annulus::tools
