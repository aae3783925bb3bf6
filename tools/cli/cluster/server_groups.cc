#include "tools/cli/cluster/server_groups.h"

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <thread>

#include "node/config/partitions.h"
#include "node/config/program_name.h"
#include "node/server/health/cluster_verdict.h"
#include "tools/cli/cluster/server_change.h"

namespace annulus::tools {
namespace {

using consensus::PartitionMask;

std::vector<const NodeConfig*> nodes_on(const ClusterConfig& cluster, const ServerConfig* server,
                                        NodeKind kind) {
  std::vector<const NodeConfig*> nodes;
  for (const NodeConfig& node : cluster.nodes) {
    if (server != nullptr && node.kind == kind && cluster.server_of(node.name) == server)
      nodes.push_back(&node);
  }
  return nodes;
}

}  // namespace

std::uint64_t ServerGroup::used_bytes(const std::string& service) const {
  std::uint64_t most = 0;
  for (const NodeReport& node : replicas) most = std::max(most, stored_bytes(node, service));
  return most;
}

std::string ServerGroup::text() const {
  return server_list(servers) + " (partitions " + partitions_text(partitions) + ", " +
         whole_mebibytes(used_bytes()) + ")";
}

Status ServerGroup::expect_working() const {
  for (std::size_t i = 0; i < replicas.size(); ++i) {
    const NodeState standing = replicas[i].standing;
    if (replicas[i].told.cannot_write) {
      return Error{servers[i] + " cannot write its checkpoint; free space on its disk first"};
    }
    if (standing == NodeState::kExecutes || standing == NodeState::kCatchesUp) continue;
    return Error{"this needs every server of the group, but " + servers[i] +
                 " executes no commands (" + to_string(standing) +
                 "). Start, replace or remove it first; see " + program_name() + " cluster status"};
  }
  return {};
}

ServerGroups server_groups(const Config& config, const ClusterReport& report) {
  ServerGroups groups;
  for (const NodeReport& node : report.nodes) {
    const ListedReplica* const member = report.members.replica_at(node.address);
    if (member == nullptr) continue;
    const PartitionMask held = member->partitions;
    auto group = std::ranges::lower_bound(groups, held, {}, &ServerGroup::partitions);
    if (group == groups.end() || group->partitions != held)
      group = groups.insert(group, ServerGroup{held});
    const std::string& name = node.name;
    const ServerConfig* const server = config.cluster.server_of(name);
    const bool is_alone = nodes_on(config.cluster, server, NodeKind::kReplica).size() == 1;
    group->servers.push_back(is_alone ? server->name : name);
    group->replicas.push_back(node);
  }
  return groups;
}

void print_server_groups(const ServerGroups& groups) {
  std::printf("The cluster has %zu group%s:\n", groups.size(), groups.size() == 1 ? "" : "s");
  for (const ServerGroup& group : groups) std::printf("  %s\n", group.text().c_str());
  std::fflush(stdout);
}

std::uint64_t stored_bytes(const NodeReport& node, const std::string& service) {
  std::uint64_t bytes = 0;
  for (const auto& [name, store] : node.told.stores) {
    if (service.empty() || name == service) bytes += store.used_bytes;
  }
  return bytes;
}

std::string whole_mebibytes(std::uint64_t bytes) {
  return std::to_string((bytes + (1U << 20U) - 1) >> 20U) + " MiB";
}

std::string server_list(const std::vector<std::string>& names) {
  std::string text;
  for (const std::string& name : names) text += (text.empty() ? "" : ", ") + name;
  return text;
}

Result<ClusterReport> report_for_regrouping(const Config& config) {
  if (Status divisible = expect_divisible(config); !divisible) return divisible.error();
  if (const auto members = members_now(config); !members) return members.error();
  ClusterReport report = make_report(config, ask_cluster(config));
  // Acceptors that are busy, or have just changed their members, may miss one survey.
  for (int retry = 0; retry < 3 && !report.majority; ++retry) {
    std::this_thread::sleep_for(std::chrono::seconds(1));
    report = make_report(config, ask_cluster(config));
  }
  if (Status current = expect_current_file(config, report.members); !current)
    return current.error();
  if (report.majority) return report;
  return Error{"no majority of the acceptors answers; see " + program_name() + " cluster status"};
}

Status expect_divisible(const Config& config) {
  if (partition_count(config.cluster) > 1) return {};
  return Error{config.path +
               ": this cluster has a single partition, which cannot be divided while it runs. "
               "Convert it once; "
               "see \"Adding partitions\" in the manual"};
}

bool has_several_groups(const Config& config, const MemberList& members) {
  const std::vector<ListedReplica>& replicas = members.replicas;
  return partition_count(config.cluster) > 1 &&
         std::ranges::any_of(replicas, [&](const ListedReplica& each) {
           return each.partitions != replicas[0].partitions;
         });
}

Status expect_no_move(const MemberList& members) {
  const auto moves = [](const ListedReplica& each) { return each.is_splitting(); };
  if (!members.merge.is_under_way() && std::ranges::none_of(members.replicas, moves)) return {};
  return Error{"another split or merge is under way; wait until " + program_name() +
               " cluster status shows that it has finished"};
}

bool has_acceptor(const ClusterConfig& cluster, const std::string& name) {
  const ServerConfig* const server = cluster.find_server(name);
  return !nodes_on(cluster, server != nullptr ? server : cluster.server_of(name),
                   NodeKind::kAcceptor)
              .empty();
}

Result<const NodeConfig*> find_replica(const Config& config, const std::string& name) {
  const ClusterConfig& cluster = config.cluster;
  const auto replicas = nodes_on(cluster, cluster.find_server(name), NodeKind::kReplica);
  if (replicas.size() == 1) return replicas.front();
  if (!cluster.servers.empty() && cluster.find_server(name) == nullptr &&
      cluster.find(name) == nullptr) {
    std::vector<std::string> names;
    for (const ServerConfig& server : cluster.servers) names.push_back(server.name);
    return Error{config.path + ": has no server '" + name +
                 "'; its servers are: " + server_list(names)};
  }
  auto node = find_member(config, name);
  if (!node || (*node)->kind == NodeKind::kReplica) return node;
  return Error{name + " is an acceptor; give the name of a server or a replica"};
}

Result<PartitionMask> partitions_held_by(const Config& config, const std::string& name,
                                         const MemberList& members) {
  const auto replica = find_replica(config, name);
  if (!replica) return replica.error();
  if (const ListedReplica* const member = replica_at(**replica, members)) return member->partitions;
  return Error{name + " is in no group, because it is not a member; see " + program_name() +
               " cluster status"};
}

Result<PartitionMask> group_to_join(const Config& config, NodeConfig node, const std::string& peer,
                                    const MemberList& members) {
  const std::uint32_t count = partition_count(config.cluster);
  if (node.kind != NodeKind::kReplica || count == 1 ||
      !contains(node.partitions, consensus::first_partitions(count))) {
    return group_for(config, node, members);
  }
  if (!peer.empty()) return partitions_held_by(config, peer, members);
  if (has_several_groups(config, members) && !has_acceptor(config.cluster, node.name)) {
    return Error{"the cluster has several groups; name a server of the one that " + node.name +
                 " is to join with --group"};
  }
  node.partitions = consensus::first_partitions(1);
  return group_for(config, node, members);
}

}  // namespace annulus::tools
