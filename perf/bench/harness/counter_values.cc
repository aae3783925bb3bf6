#include "perf/bench/harness/counter_values.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "node/server/telemetry/telemetry.h"

namespace annulus::bench {

CounterValues::CounterValues(const dataplane::Registry& registry) {
  for (const dataplane::Registry::Group& group : registry.groups()) {
    for (std::size_t i = 0; i < group.names.size(); ++i) {
      values_.push_back({group.node, group.stage, group.names[i], group.values[i].get()});
    }
  }
}

Status CounterValues::fetch(const std::string& directory, const std::string& node) {
  const auto text = tools::fetch_telemetry(tools::telemetry_path(directory, node), "/json",
                                           std::chrono::seconds(20));
  if (!text) return text.error();
  const auto snapshot = nlohmann::json::parse(text.value(), nullptr, false);
  if (!snapshot.contains("groups")) return Error{node + ": its telemetry has no counters"};
  for (const auto& group : snapshot["groups"]) {
    // A socket also reports the cores of its process, which belong to no one node.
    if (group["node"] != node) continue;
    for (const auto& [name, count] : group["values"].items()) {
      values_.push_back({node, group["stage"], name, count});
    }
  }
  return {};
}

Status CounterValues::add_snapshot(const std::string& json) {
  const auto snapshot = nlohmann::json::parse(json, nullptr, false);
  if (!snapshot.contains("groups")) return Error{"the telemetry snapshot has no counters"};
  for (const auto& group : snapshot["groups"]) {
    for (const auto& [name, count] : group["values"].items()) {
      values_.push_back({group["node"], group["stage"], name, count});
    }
  }
  for (const auto& gauge : snapshot["gauges"]) {
    values_.push_back({gauge["node"], gauge["stage"], gauge["name"], gauge["value"]});
  }
  return {};
}

annulus::Result<std::vector<std::uint64_t>> CounterValues::each(std::string_view stage,
                                                                std::string_view name,
                                                                std::string_view node) const {
  std::vector<std::uint64_t> found;
  for (const Value& value : values_) {
    if (value.stage != stage || value.name != name) continue;
    if (node.empty() || value.node == node) found.push_back(value.count);
  }
  if (!found.empty()) return found;
  return Error{"the cluster has no metric " + std::string(stage) + "." + std::string(name)};
}

annulus::Result<std::uint64_t> CounterValues::most(std::string_view stage, std::string_view name,
                                                   std::string_view node) const {
  const auto found = each(stage, name, node);
  if (!found) return found.error();
  return *std::ranges::max_element(*found);
}

std::uint64_t CounterValues::sum(std::string_view stage, std::string_view name) const {
  std::uint64_t total = 0;
  for (const Value& value : values_) {
    if (value.stage == stage && value.name == name) total += value.count;
  }
  return total;
}

}  // namespace annulus::bench
