#include "node/server/server_view.h"

#include <algorithm>
#include <cstdio>

#include "dataplane/dpdk/host_checks.h"
#include "node/config/partitions.h"

namespace annulus::tools {
namespace {

/// A member that the file does not list is named after its address.
std::vector<NodeConfig> present_nodes(const ClusterConfig& cluster, const Server& server,
                                      const consensus::Configuration& members) {
  std::vector<NodeConfig> nodes;
  const auto add = [&](NodeKind kind, consensus::NodeId id, const dataplane::Endpoint& address) {
    const auto listed = std::ranges::find(cluster.nodes, address, &NodeConfig::address);
    NodeConfig& node = nodes.emplace_back();
    node.name = listed != cluster.nodes.end() ? listed->name : dataplane::to_string(address);
    node.kind = kind;
    node.id = id;
    node.address = address;
  };
  for (const auto& each : members.acceptors) add(NodeKind::kAcceptor, each.id, each.endpoint);
  for (const auto& each : members.learners) {
    if (each.id == consensus::kNoNode) continue;
    add(NodeKind::kReplica, each.id, each.endpoint);
    nodes.back().partitions = each.partitions;
  }
  const auto is_present = [&](const NodeConfig& node) {
    return std::ranges::count(nodes, node.name, &NodeConfig::name) != 0;
  };
  for (const Server& other : servers_of(cluster)) {
    const bool has_left = (other.has(NodeKind::kAcceptor) || other.has(NodeKind::kReplica)) &&
                          std::ranges::none_of(other.nodes, is_present);
    for (const NodeConfig& node : other.nodes) {
      const bool belongs = server.has(node.name) || (node.kind == NodeKind::kProxy && !has_left);
      if (belongs && !is_present(node)) nodes.push_back(node);
    }
  }
  return nodes;
}

/// All nodes greet the acceptors, and nobody else. A proxy need never have been started.
Presence presence_of(const NodeConfig& node, const NodeRunner& observer) {
  if (node.kind != NodeKind::kAcceptor && observer.kind() != NodeKind::kAcceptor) {
    return Presence::kUnknown;
  }
  const std::optional<bool> heard = observer.status()->peers().hears(node.address);
  if (!heard && node.kind == NodeKind::kProxy) return Presence::kUnknown;
  return heard.value_or(false) ? Presence::kUp : Presence::kDown;
}

}  // namespace

ClusterView view_from_server(const ClusterConfig& cluster, const Server& server,
                             std::span<const std::unique_ptr<NodeRunner>> runners) {
  char id[17];
  std::snprintf(id, sizeof id, "%016llx", static_cast<unsigned long long>(cluster.id));
  ClusterView view{id, server.name};
  view.transport = cluster.transport == TransportKind::kDpdk
                       ? "DPDK on " + dataplane::device_name(server.nodes.front().device)
                       : "kernel UDP";
  view.mtu = cluster.mtu;
  const NodeRunner* observer = nullptr;
  std::optional<consensus::Configuration> members;
  for (const auto& runner : runners) {
    if (runner->status() == nullptr || members) continue;
    const Peers& peers = runner->status()->peers();
    members = runner->status()->members();
    if (!members && observer != nullptr) continue;
    observer = runner.get();
    view.acceptors = cluster.mode == Mode::kClientServer ? 0 : peers.acceptors();
    view.acceptors_heard = peers.acceptors_heard();
  }
  view.is_starting = observer == nullptr;
  view.can_split = partition_count(cluster) > 1;
  view.has_several_groups = std::ranges::any_of(runners, [](const auto& runner) {
    return runner->status() != nullptr && runner->status()->has_other_groups();
  });
  for (const NodeConfig& node :
       members ? present_nodes(cluster, server, *members) : cluster.nodes) {
    const ServerConfig* const host = cluster.server_of(node.name);
    // The unlisted members of one host are shown as one server.
    NodeView shown{node.name,
                   host != nullptr ? host->name : node.name.substr(0, node.name.rfind(':')),
                   node.kind, node.id};
    shown.partitions = consensus::PartitionMask{
        raw(node.partitions) & raw(consensus::first_partitions(partition_count(cluster)))};
    shown.is_local = server.has(node.name);
    const auto own = std::ranges::find(runners, node.name, &NodeRunner::name);
    if (!shown.is_local) {
      if (observer != nullptr) shown.presence = presence_of(node, *observer);
    } else if (own != runners.end() && (*own)->phase() == NodeRunner::Phase::kEnded) {
      // A node that was removed from the cluster is not missed.
      if (!(*own)->outcome() && !(*own)->removed_before_start()) shown.presence = Presence::kDown;
    } else {
      const StatusReporter* const status = own != runners.end() ? (*own)->status() : nullptr;
      shown.presence = Presence::kUp;
      shown.waits = status != nullptr ? status->waits() : "is starting";
    }
    view.nodes.push_back(std::move(shown));
  }
  return view;
}

}  // namespace annulus::tools
