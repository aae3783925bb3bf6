#include "node/server/health/group_summary.h"

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>

#include "node/server/health/store_text.h"
#include "node/server/health/units.h"

namespace annulus::tools {
namespace {

using nlohmann::json;

/// A process that has started before a split does not have the new servers in its file.
std::string server_name_of(const ClusterConfig& cluster, const json& node) {
  const std::string name = node["name"];
  if (const ServerConfig* const server = cluster.server_of(name)) return server->name;
  if (node["told"].contains("server")) return node["told"]["server"];
  return name == "-" ? node["address"].get<std::string>() : name;
}

void add_replica_figures(const json& told, json& group) {
  json& executed = group["executed_per_second"];
  executed = std::max(executed, told.value("executed_per_second", json(0)));
  const json stores = told.value("stores", json::object());
  for (const auto& [service, store] : stores.items()) {
    if (store.value("limit_bytes", json(0)) == 0) continue;
    json& fullest = group["stores"][service];
    if (fullest.is_null() || fullest["used_bytes"] < store["used_bytes"]) fullest = store;
  }
}

/// The proxy and the replica of a server report the same count.
std::uint64_t count_border_refusals(const ClusterConfig& cluster, const json& nodes) {
  std::map<std::string, std::uint64_t> by_server;
  for (const json& node : nodes) {
    if (!node["told"].contains("refused_at_border")) continue;
    std::uint64_t& count = by_server[server_name_of(cluster, node)];
    count = std::max(count, node["told"]["refused_at_border"].get<std::uint64_t>());
  }
  std::uint64_t sum = 0;
  for (const auto& each : by_server) sum += each.second;
  return sum;
}

std::string group_line(const json& group) {
  std::string line = "group of partitions " + group["partitions"].get<std::string>() + ":";
  const json& silent = group["silent"];
  for (const json& name : group["servers"]) {
    line += " " + name.get<std::string>();
    if (std::find(silent.begin(), silent.end(), name) != silent.end()) line += " (silent)";
  }
  if (silent.size() == group["servers"].size()) return line;
  for (const auto& [service, store] : group["stores"].items()) {
    if (store["used_bytes"] == 0) continue;
    line += "; " + store_text(service, store["used_bytes"], store["limit_bytes"]);
  }
  return line + "; " + count_text(group["executed_per_second"]) + " commands/s";
}

}  // namespace

json summarize_groups(const ClusterConfig& cluster, const json& report) {
  std::map<int, json> by_first_partition;
  for (const json& node : report["nodes"]) {
    if (!node.contains("partitions")) continue;
    json& group = by_first_partition[std::stoi(node["partitions"].get<std::string>())];
    if (group.is_null()) {
      group = {{"partitions", node["partitions"]},
               {"silent", json::array()},
               {"stores", json::object()},
               {"executed_per_second", 0}};
    }
    group["servers"].push_back(server_name_of(cluster, node));
    if (node["told"].is_null()) {
      group["silent"].push_back(server_name_of(cluster, node));
    } else {
      add_replica_figures(node["told"], group);
    }
  }
  if (by_first_partition.size() == 1) by_first_partition.clear();
  json groups = json::array();
  for (auto& each : by_first_partition) groups.push_back(std::move(each.second));
  return {{"groups", groups},
          {"refused_at_border", count_border_refusals(cluster, report["nodes"])}};
}

std::vector<std::string> group_lines(const json& summary) {
  std::vector<std::string> lines;
  for (const json& group : summary.value("groups", json::array())) {
    lines.push_back(group_line(group));
  }
  if (lines.empty()) return lines;
  const json& refused = summary["refused_at_border"];
  lines.push_back("commands refused at a border between groups: " + refused.dump() +
                  (refused == 0 ? "" : "; see \"Keeping keys together\" in the manual"));
  return lines;
}

}  // namespace annulus::tools
