#include "node/config/initial_members.h"

#include <algorithm>
#include <bit>

namespace annulus::tools {

std::uint32_t count_initial_members(const ClusterConfig& cluster, NodeKind kind) {
  return static_cast<std::uint32_t>(std::ranges::count_if(
      cluster.nodes, [kind](const NodeConfig& node) { return node.kind == kind && !node.joins; }));
}

bool has_joiners(const ClusterConfig& cluster) {
  return std::ranges::any_of(cluster.nodes, &NodeConfig::joins);
}

Status check_initial_members(const ClusterConfig& cluster) {
  if (cluster.mode == Mode::kClientServer) return {};
  const std::uint32_t acceptors = count_initial_members(cluster, NodeKind::kAcceptor);
  if (acceptors % 2 == 0) {
    return Error{"a cluster cannot be created with " + std::to_string(acceptors) +
                 " [[acceptors]], since an even number survives no more failures than one fewer; "
                 "list 2f+1 (3, 5, 7) that do not have joins = true"};
  }
  if (count_initial_members(cluster, NodeKind::kReplica) == 0) {
    return Error{
        "a cluster cannot be created if all [[replicas]] have joins = true; remove that key from "
        "those that it is to begin with"};
  }
  std::uint64_t held = 0;
  for (const NodeConfig& node : cluster.nodes) {
    if (node.kind == NodeKind::kReplica && !node.joins) held |= raw(node.partitions);
  }
  const auto missing = static_cast<std::uint32_t>(std::countr_one(held));
  if (cluster.partitions == 1 || missing >= cluster.partitions) return {};
  return Error{"a cluster cannot be created if only replicas with joins = true hold partition " +
               std::to_string(missing) + "; remove that key from those that it is to begin with"};
}

}  // namespace annulus::tools
