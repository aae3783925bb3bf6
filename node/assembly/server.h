// The nodes that one process runs: those of a [[servers]] table, or any that are named together.
#pragma once

#include <string>
#include <vector>

#include "dataplane/result.h"
#include "node/config.h"

namespace annulus::tools {

struct Server {
  /// The name of the [[servers]] table, or the nodes' names with commas between them.
  std::string name;
  /// Never empty, and in the order of ClusterConfig::nodes. With transport dpdk they all have the
  /// same device and IP address.
  std::vector<NodeConfig> nodes;

  bool has(const std::string& node) const;
  bool has(NodeKind kind) const;
};

/// Resolves what `--name` says: a server, a node, or several of these separated by commas. Fails if
/// a name is unknown, or if the nodes cannot share a process.
Result<Server> find_server(const Config& config, const std::string& names);

/// One entry for each [[servers]] table, followed by one for each node that is in none.
std::vector<Server> servers_of(const ClusterConfig& cluster);

/// The configuration does not name machines, so addresses and devices have to tell.
bool on_same_machine(const NodeConfig& a, const NodeConfig& b);

/// One entry of servers_of() for each machine, the first that runs there.
std::vector<Server> first_servers_of_machines(const ClusterConfig& cluster);

/// Nodes of different machines may have the same directory. Fails if two of these have.
Status expect_own_directories(const Config& config, const std::vector<NodeConfig>& nodes);

}  // namespace annulus::tools
