#include "node/server/health/group_summary.h"

#include <algorithm>
#include <map>

#include "node/server/health/store_text.h"
#include "node/server/health/units.h"

namespace annulus::tools {
namespace {

/// A process that has started before a split does not have the new servers in its file.
std::string server_name_of(const ClusterConfig& cluster, const NodeReport& node) {
  if (const ServerConfig* const server = cluster.server_of(node.name)) return server->name;
  return node.told.server.empty() ? node.display_name() : node.told.server;
}

void add_replica_figures(const NodeStatus& told, GroupFigures& group) {
  group.executed_per_second =
      std::max(group.executed_per_second, told.executed_per_second.value_or(0));
  for (const auto& [service, store] : told.stores) {
    if (store.limit_bytes == 0) continue;
    StoreSize& fullest = group.stores.try_emplace(service, store).first->second;
    if (fullest.used_bytes < store.used_bytes) fullest = store;
  }
}

/// The proxy and the replica of a server report the same count.
std::uint64_t count_border_refusals(const ClusterConfig& cluster,
                                    const std::vector<NodeReport>& nodes) {
  std::map<std::string, std::uint64_t> by_server;
  for (const NodeReport& node : nodes) {
    std::uint64_t& count = by_server[server_name_of(cluster, node)];
    count = std::max(count, node.told.refused_at_border);
  }
  std::uint64_t sum = 0;
  for (const auto& each : by_server) sum += each.second;
  return sum;
}

std::string group_line(const GroupFigures& group) {
  std::string line = "group of partitions " + group.partitions + ":";
  for (const std::string& name : group.servers) {
    line += " " + name;
    if (std::ranges::count(group.silent, name) != 0) line += " (silent)";
  }
  if (group.silent.size() == group.servers.size()) return line;
  for (const auto& [service, store] : group.stores) {
    if (store.used_bytes == 0) continue;
    line += "; " + store_text(service, store.used_bytes, store.limit_bytes);
  }
  return line + "; " + count_text(static_cast<double>(group.executed_per_second)) + " commands/s";
}

}  // namespace

GroupSummary summarize_groups(const ClusterConfig& cluster, const ClusterReport& report) {
  std::map<int, GroupFigures> by_first_partition;
  for (const NodeReport& node : report.nodes) {
    if (node.partitions.empty()) continue;
    GroupFigures& group = by_first_partition[std::stoi(node.partitions)];
    group.partitions = node.partitions;
    group.servers.push_back(server_name_of(cluster, node));
    if (!node.has_status()) {
      group.silent.push_back(server_name_of(cluster, node));
    } else {
      add_replica_figures(node.told, group);
    }
  }
  if (by_first_partition.size() == 1) by_first_partition.clear();
  std::vector<GroupFigures> groups;
  for (auto& each : by_first_partition) groups.push_back(std::move(each.second));
  return {groups, count_border_refusals(cluster, report.nodes)};
}

std::vector<std::string> group_lines(const GroupSummary& summary) {
  std::vector<std::string> lines;
  for (const GroupFigures& group : summary.groups) {
    lines.push_back(group_line(group));
  }
  if (lines.empty()) return lines;
  const std::uint64_t refused = summary.refused_at_border;
  lines.push_back("commands refused at a border between groups: " + std::to_string(refused) +
                  (refused == 0 ? "" : "; see \"Keeping keys together\" in the manual"));
  return lines;
}

}  // namespace annulus::tools
