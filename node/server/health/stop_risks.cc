#include "node/server/health/stop_risks.h"

#include <map>
#include <optional>
#include <set>

namespace annulus::tools {
namespace {

using MemberAddresses = std::set<std::string>;

/// The sets of members that stop together, each with its name.
std::map<MemberAddresses, std::string> failure_domains(const ClusterConfig& cluster,
                                                       const std::vector<NodeReport>& nodes) {
  std::map<std::string, MemberAddresses> servers;
  std::map<std::string, MemberAddresses> machines;
  for (const NodeReport& node : nodes) {
    if (!node.is_member()) continue;
    const std::string& address = node.address;
    const std::string& name = node.display_name();
    const ServerConfig* const server = cluster.server_of(name);
    servers[server != nullptr ? server->name : name].insert(address);
    if (!address.starts_with("127."))
      machines[address.substr(0, address.find(':'))].insert(address);
  }
  std::map<MemberAddresses, std::string> domains;
  for (const auto& [name, members] : servers) domains.emplace(members, name);
  // Nobody expects a cluster on one machine to outlive that machine.
  if (machines.size() == 1) return domains;
  for (const auto& [host, members] : machines) domains.emplace(members, "the machine " + host);
  return domains;
}

/// A slow disk is listed as a problem, but its acceptor still votes.
bool is_working(const NodeReport& node) {
  return node.problems.size() == (node.told.has_slow_disk() ? 1U : 0U);
}

std::optional<StopRisk> risk_of_stopping(const MemberAddresses& stopped, const std::string& name,
                                         const std::vector<NodeReport>& nodes) {
  struct Group {
    std::size_t members = 0;
    std::size_t remaining = 0;
    std::size_t healthy = 0;  // of the remaining ones
  };
  Group acceptors;
  std::map<std::string, Group> replicas;  // by partitions
  for (const NodeReport& node : nodes) {
    if (!node.is_member()) continue;
    Group& group = node.kind == NodeKind::kAcceptor ? acceptors : replicas[node.partitions];
    ++group.members;
    if (stopped.contains(node.address)) continue;
    ++group.remaining;
    if (is_working(node)) ++group.healthy;
  }
  const std::string text = "stopping " + name + " now would stop the cluster";
  const std::size_t majority = acceptors.members == 0 ? 0 : acceptors.members / 2 + 1;
  if (acceptors.remaining < majority) {
    return StopRisk{
        StopRisk::Cause::kTooFewAcceptors,
        text + ", because only " + std::to_string(acceptors.remaining) + " of " +
            std::to_string(acceptors.members) +
            " acceptors would remain, which is not a majority; add an acceptor on another server"};
  }
  bool is_covered = acceptors.healthy >= majority;
  for (const auto& [partitions, group] : replicas) {
    is_covered = is_covered && group.healthy != 0;
    if (group.remaining != 0) continue;
    return StopRisk{StopRisk::Cause::kOnlyReplica,
                    text + ", because no replica" +
                        (partitions.empty() ? "" : " of partitions " + partitions) +
                        " would remain; add one on another server"};
  }
  if (is_covered) return std::nullopt;
  return StopRisk{StopRisk::Cause::kUnhealthyMembers, text};
}

}  // namespace

std::vector<StopRisk> stop_risks(const ClusterConfig& cluster,
                                 const std::vector<NodeReport>& nodes) {
  std::vector<StopRisk> risks;
  for (const auto& [members, name] : failure_domains(cluster, nodes)) {
    if (auto risk = risk_of_stopping(members, name, nodes)) risks.push_back(std::move(*risk));
  }
  return risks;
}

}  // namespace annulus::tools
