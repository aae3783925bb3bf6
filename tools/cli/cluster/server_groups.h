// Finds the groups of a cluster by the names of their servers, for the commands that change them.
// A replica that has no server of its own goes by its own name.
#pragma once

#include <string>
#include <vector>

#include "node/config.h"
#include "node/server/status/cluster_report.h"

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
  std::vector<NodeReport> replicas{};  // These are the report's nodes, one for each server.
};
using ServerGroups = std::vector<ServerGroup>;

/// Returns the groups in the order of their partitions.
ServerGroups server_groups(const Config& config, const ClusterReport& report);
void print_server_groups(const ServerGroups& groups);
/// Returns the data that one of a report's nodes holds, in one service or in all.
std::uint64_t stored_bytes(const NodeReport& node, const std::string& service = "");
/// It rounds up.
std::string whole_mebibytes(std::uint64_t bytes);
std::string server_list(const std::vector<std::string>& names);

/// Returns the report that a split or a merge begins with. Fails unless the cluster can be divided,
/// an acceptor runs on this machine, and the file lists all members.
Result<ClusterReport> report_for_regrouping(const Config& config);
Status expect_divisible(const Config& config);
bool has_several_groups(const Config& config, const MemberList& members);
/// Fails if a split or a merge has begun.
Status expect_no_move(const MemberList& members);

/// `name` is that of a server, or of one of its nodes.
bool has_acceptor(const ClusterConfig& cluster, const std::string& name);
Result<const NodeConfig*> find_replica(const Config& config, const std::string& name);
/// Fails unless the named server's replica is a member.
Result<consensus::PartitionMask> partitions_held_by(const Config& config, const std::string& name,
                                                    const MemberList& members);
/// Returns the partitions with which a node is admitted. They follow from its table if that names
/// some. Otherwise they are those of `peer`, or those of the first group if `peer` is empty.
Result<consensus::PartitionMask> group_to_join(const Config& config, NodeConfig node,
                                               const std::string& peer, const MemberList& members);

}  // namespace annulus::tools
