// Finds the groups of a cluster by the names of their servers, for the commands that change them.
// A replica that has no server of its own goes by its own name. `members` are as in
// members_answer.h, and a `report` is as in cluster_report.h.
#pragma once

#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "node/config.h"

namespace annulus::tools {

struct ServerGroup {
  /// Returns the data of its fullest replica, in one service or in all.
  std::uint64_t used_bytes(const std::string& service = "") const;
  /// Returns a text such as "server1, server2 (partitions 0-7, 120 MiB)".
  std::string text() const;
  /// Fails unless all its replicas have their state, and can write it.
  Status expect_working() const;

  consensus::PartitionMask partitions{};
  std::vector<std::string> servers{};
  std::vector<nlohmann::json> replicas{};  // These are the report's nodes, one for each server.
};
using ServerGroups = std::vector<ServerGroup>;

/// Returns the groups in the order of their partitions.
ServerGroups server_groups(const Config& config, const nlohmann::json& report);
void print_server_groups(const ServerGroups& groups);
/// Returns the data that one of a report's nodes holds, in one service or in all.
std::uint64_t stored_bytes(const nlohmann::json& node, const std::string& service = "");
/// It rounds up.
std::string whole_mebibytes(std::uint64_t bytes);
std::string server_list(const std::vector<std::string>& names);

/// Returns the report that a split or a merge begins with. Fails unless the cluster can be divided,
/// an acceptor runs on this machine, and the file lists all members.
Result<nlohmann::json> report_for_regrouping(const Config& config);
Status expect_divisible(const Config& config);
bool has_several_groups(const Config& config, const nlohmann::json& members);
/// Fails if a split or a merge has begun.
Status expect_no_move(const nlohmann::json& members);

/// `name` is that of a server, or of one of its nodes.
bool has_acceptor(const ClusterConfig& cluster, const std::string& name);
Result<const NodeConfig*> find_replica(const Config& config, const std::string& name);
/// Fails unless the named server's replica is a member.
Result<consensus::PartitionMask> partitions_held_by(const Config& config, const std::string& name,
                                                    const nlohmann::json& members);
/// Returns the partitions with which a node is admitted. They follow from its table if that names
/// some. Otherwise they are those of `peer`, or those of the first group if `peer` is empty.
Result<consensus::PartitionMask> group_to_join(const Config& config, NodeConfig node,
                                               const std::string& peer,
                                               const nlohmann::json& members);

}  // namespace annulus::tools
