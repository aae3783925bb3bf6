// The state of a whole cluster, which make_report() concludes from the answers of its nodes.
// `cluster status` prints it, and the commands that change the cluster decide by it.
#pragma once

#include <string_view>

#include "node/server/status/finding.h"
#include "node/server/status/node_status.h"

namespace annulus::tools {

struct NodeReport : NodeAnswer {
  enum class MergePart : std::uint8_t { kNone, kGivers, kTakers };

  bool is_member() const { return id.has_value(); }
  bool votes() const {
    return standing == NodeState::kMember || standing == NodeState::kCoordinates;
  }
  /// Whether it is a replica that executes commands, however far it lags.
  bool follows_order() const {
    return standing == NodeState::kExecutes || standing == NodeState::kCatchesUp ||
           standing == NodeState::kLeftBehind;
  }

  std::optional<std::uint32_t> id;
  NodeState standing = NodeState::kUnknown;
  std::optional<std::uint64_t> lag;
  std::optional<std::uint64_t> silent_seconds;
  bool retired = false;  // No log is kept for this replica.
  MergePart merge = MergePart::kNone;
  std::string partitions;  // It is empty unless the state is divided.
  std::vector<std::string> problems;
};

/// A group's figures are the highest of its replicas.
struct GroupFigures {
  std::string partitions;
  std::vector<std::string> servers;
  std::vector<std::string> silent;
  std::map<std::string, StoreSize> stores;
  std::uint64_t executed_per_second = 0;
};

struct GroupSummary {
  /// They are in the order of their partitions, and there are none unless there are several.
  std::vector<GroupFigures> groups;
  std::uint64_t refused_at_border = 0;
};

struct StandbyReport : NodeAnswer {
  std::uint32_t follows = 0;  // It copies the group that has this partition.
  consensus::PartitionMask partitions{};
  std::string obstacle = {};  // It is empty if the standby could be promoted with `partitions`.
};

/// See health/second_site.h.
struct SecondSite {
  bool can_take_over() const { return obstacle.empty(); }

  std::vector<StandbyReport> standbys;
  std::string obstacle;
};

struct ClusterReport {
  static constexpr const char* kWarning = "warning";
  static constexpr const char* kStopRisk = "stop_risk";
  /// The cause of the problems that are in a service's state, and not in a node.
  static constexpr const char* kService = "service";

  /// Returns the texts of the findings of one level, and of one cause unless that is empty.
  std::vector<std::string> texts(Finding::Level level, std::string_view cause = {}) const {
    std::vector<std::string> all;
    for (const Finding& each : findings) {
      if (each.level == level && (cause.empty() || each.cause == cause)) all.push_back(each.text);
    }
    return all;
  }
  std::vector<std::string> problems() const { return texts(Finding::Level::kProblem); }
  std::vector<std::string> warnings() const { return texts(Finding::Level::kNote, kWarning); }
  std::vector<std::string> stop_risks() const { return texts(Finding::Level::kNote, kStopRisk); }
  bool is_healthy() const { return serves && problems().empty(); }
  /// Whether any node that answers shows that the cluster has ever run.
  bool has_history() const { return serves || decided != 0 || members.epoch > 1; }

  /// It has the problems of all nodes too, and exactly one outage unless the cluster serves.
  std::vector<Finding> findings;
  bool serves = false;  // Only answers with a probe can show that.
  bool majority = false;
  bool logs_full = false;
  bool slow_command = false;
  bool network_reached = false;
  std::string advice;  // It says how to go on without a majority.
  std::optional<std::string> coordinator;
  std::uint64_t decided = 0;
  std::optional<std::uint64_t> floor;
  std::string floor_held_by;
  std::vector<NodeReport> nodes;
  MemberList members;
  // The key of the next three is a node's name. Only nodes of this machine are in the last two.
  std::map<std::string, OwnMembership> memberships;
  std::map<std::string, MemberList> local_members;
  std::map<std::string, std::vector<RefusedPeer>> refusals;
  /// The names of each group's replicas, by the text of its partitions.
  std::map<std::string, std::vector<std::string>> partitions;
  std::optional<std::uint32_t> partition_missing;
  GroupSummary summary;
  /// Only `cluster status` sets it, if the file has standbys. It does not count for is_healthy().
  std::optional<SecondSite> second_site;
};

}  // namespace annulus::tools
