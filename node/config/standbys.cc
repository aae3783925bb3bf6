#include "node/config/standbys.h"

#include <algorithm>
#include <iterator>

#include "consensus/standby/standby_feed.h"
#include "node/config/partitions.h"

namespace annulus::tools {
namespace {

std::string standby_mistake(const ClusterConfig& cluster, const NodeConfig& standby) {
  if (cluster.mode != Mode::kSmr || cluster.transport == TransportKind::kLocal ||
      standby.directory.empty()) {
    return "needs a replicated cluster on a network, durability = \"disk\" and a directory";
  }
  if (standby.joins || standby.founding_group != 1 ||
      standby.partitions != consensus::kAllPartitions) {
    return "is no member; remove its 'joins', 'founding_group' and 'partitions', and choose its "
           "group with 'standby_partition'";
  }
  if (standby.standby_partition >= partition_count(cluster)) {
    return "has a 'standby_partition' that does not exist; the last partition is " +
           std::to_string(partition_count(cluster) - 1);
  }
  const ServerConfig* const server = cluster.server_of(standby.name);
  if (server == nullptr || server->nodes.size() == 1) return "";
  return "shares the server '" + server->name + "' with other nodes; give it a server of its own";
}

}  // namespace

std::vector<std::string> set_standbys_apart(ClusterConfig& cluster) {
  std::vector<std::string> mistakes;
  for (const NodeConfig& node : cluster.nodes) {
    if (!node.standby) continue;
    const ServerConfig* const server = cluster.server_of(node.name);
    if (const std::string mistake = standby_mistake(cluster, node); !mistake.empty()) {
      mistakes.push_back("the standby '" + node.name + "' " + mistake);
    }
    cluster.standbys.push_back(node);
    if (server != nullptr) cluster.standby_servers.push_back(*server);
  }
  if (cluster.standbys.size() > consensus::kStandbysMax) {
    mistakes.push_back(std::to_string(cluster.standbys.size()) + " standbys; at most " +
                       std::to_string(consensus::kStandbysMax));
  }
  std::erase_if(cluster.nodes, [](const NodeConfig& node) { return node.standby; });
  std::erase_if(cluster.servers,
                [&](const ServerConfig& server) { return is_standby(cluster, server.name); });
  return mistakes;
}

Config with_standbys(Config config) {
  ClusterConfig& cluster = config.cluster;
  const auto proxies = std::ranges::find(cluster.nodes, NodeKind::kProxy, &NodeConfig::kind);
  cluster.nodes.insert(proxies, cluster.standbys.begin(), cluster.standbys.end());
  std::ranges::copy(cluster.standby_servers, std::back_inserter(cluster.servers));
  cluster.standbys.clear();
  cluster.standby_servers.clear();
  return config;
}

bool is_standby(const ClusterConfig& cluster, const std::string& name) {
  return std::ranges::count(cluster.standbys, name, &NodeConfig::name) != 0 ||
         std::ranges::count(cluster.standby_servers, name, &ServerConfig::name) != 0;
}

Result<Config> load_config_for(const std::string& path, const std::string& name,
                               ServiceNames names) {
  Result<Config> config = load_config(path, names);
  if (!config || !is_standby(config->cluster, name)) return config;
  return with_standbys(std::move(config).value());
}

}  // namespace annulus::tools
