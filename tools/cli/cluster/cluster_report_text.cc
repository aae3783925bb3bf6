#include "tools/cli/cluster/cluster_report_text.h"

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdio>
#include <map>

#include "node/server/health/cluster_verdict.h"
#include "node/server/health/group_summary.h"
#include "node/server/health/store_text.h"

namespace annulus::tools {
namespace {

using nlohmann::json;

std::string reported_mebibytes(const json& bytes) {
  std::array<char, 32> text{};
  (void)std::snprintf(text.data(), text.size(), "%.1f MiB", bytes.get<double>() / (1 << 20));
  return text.data();
}

/// Is 0 unless the node has a log on a slow disk.
std::uint64_t slow_write_ms(const json& told) {
  return told.contains("log") ? told["log"].value("slow_write_ms", std::uint64_t{0}) : 0;
}

/// What a node has in memory and on its disk.
std::string storage_text(const json& told) {
  std::string text;
  const auto add = [&text](const std::string& part) { text += (text.empty() ? "" : "; ") + part; };
  if (told.contains("log")) {
    add("log " + told["log"]["full_percent"].dump() + " % full, " +
        reported_mebibytes(told["log"]["free_bytes"]) + " free");
  }
  if (const auto ms = slow_write_ms(told); ms != 0)
    add("writes take " + std::to_string(ms) + " ms");
  if (told.contains("stores")) {
    for (const auto& [service, store] : told["stores"].items()) {
      const auto limit = store.value("limit_bytes", std::uint64_t{0});
      if (limit != 0) add(store_text(service, store.value("used_bytes", std::uint64_t{0}), limit));
    }
  }
  if (told.contains("checkpoint")) {
    const json& checkpoint = told["checkpoint"];
    add("checkpoint of " + reported_mebibytes(checkpoint["bytes"]) + " at instance " +
        checkpoint["instance"].dump() + ", " + checkpoint["age_seconds"].dump() + " s old");
  }
  return text;
}

/// Names the hung disks if they explain an outage: those of acceptors that the majority needs, and
/// those of replicas whose checkpoints the full logs wait for.
std::string hung_disks_text(const json& report) {
  std::string names;
  std::size_t count = 0;
  std::size_t acceptors = 0;
  for (const json& node : report["nodes"]) {
    if (!node["member"].get<bool>() || !has_hung_disk(node)) continue;
    names += (count++ == 0 ? "" : ", ") +
             node[node["name"] == "-" ? "address" : "name"].get<std::string>();
    if (node["kind"] == "acceptor") ++acceptors;
  }
  const bool cost_majority =
      acceptors != 0 && 2 * acceptors_running(report["nodes"]) <=
                            report["members"]["acceptors"].size() + 2 * acceptors;
  if (!cost_majority && (count == acceptors || !report["logs_full"].get<bool>())) return "";
  return count == 1 ? "the disk of " + names + " hangs" : "the disks of " + names + " hang";
}

std::string reason_for_not_serving(const json& report) {
  const json& nodes = report["nodes"];
  const bool some_execute = std::any_of(nodes.begin(), nodes.end(), [](const json& node) {
    return node["executed_probe"].get<bool>();
  });
  if (report["slow_command"].get<bool>()) return "a replica is executing a slow command";
  if (!report["majority"].get<bool>()) return "there is no majority of acceptors";
  if (replicas_running(nodes) == 0) return "there is no replica";
  if (std::string hung = hung_disks_text(report); !hung.empty()) return hung;
  if (report["logs_full"].get<bool>()) return "the acceptors' logs are full";
  std::size_t slow_disks = 0;
  for (const json& node : nodes) {
    if (node["told"].contains("large_packets_lost_to")) return "a path drops large packets (MTU)";
    slow_disks += slow_write_ms(node["told"]) != 0 ? 1 : 0;
  }
  if (slow_disks != 0 &&
      2 * acceptors_running(nodes) <= report["members"]["acceptors"].size() + 2 * slow_disks) {
    return "the acceptors' disks are slow";
  }
  if (some_execute && report.contains("partition_missing")) {
    return "there is no replica for partition " + report["partition_missing"].dump();
  }
  if (report["coordinator"].is_null() && !report["members"]["acceptors"].empty()) {
    return "there is no coordinator (leader)";
  }
  return "a test command was not executed within " + std::to_string(kProbeTimeout.count()) +
         " s (check for blocked traffic between the nodes, multicast included, or to this machine)";
}

void print_nodes(const json& nodes) {
  constexpr const char* kRow = "%-9s %-16s %-8s %-22s %-20s %12s %8s  %s\n";
  std::printf(kRow, "kind", "name", "id", "address", "state", "instance", "lag", "storage");
  const auto text = [](const json& value) -> std::string {
    if (value.is_null()) return "-";
    return value.is_string() ? value.get<std::string>() : value.dump();
  };
  for (const json& node : nodes) {
    const json& told = node["told"];
    const json instance =
        told.is_null() ? json() : told.value("position", told.value("decided", json()));
    std::printf(kRow, text(node["kind"]).c_str(), text(node["name"]).c_str(),
                text(node["id"]).c_str(), text(node["address"]).c_str(),
                text(node["standing"]).c_str(), text(instance).c_str(), text(node["lag"]).c_str(),
                storage_text(told).c_str());
  }
}

}  // namespace

std::string report_summary(const json& report) {
  const json& nodes = report["nodes"];
  const json& members = report["members"];
  const std::string running = std::to_string(acceptors_running(nodes)) + " of " +
                              std::to_string(members["acceptors"].size()) + " acceptors and " +
                              std::to_string(replicas_running(nodes)) + " of " +
                              std::to_string(members["replicas"].size()) + " replicas run";
  if (report["serves"].get<bool>()) {
    const json& coordinator = report["coordinator"];
    return "serves: " +
           (coordinator.is_null() ? "" : coordinator.get<std::string>() + " coordinates, ") +
           running + ", and " + report["decided"].dump() + " instances are decided";
  }
  if (!report["network_reached"].get<bool>() && !report["slow_command"].get<bool>()) {
    return "unknown: this machine does not reach the cluster's network; here, " + running;
  }
  return "does not serve: " + reason_for_not_serving(report) + "; " + running;
}

void print_groups(const json& groups) {
  std::multimap<int, std::string> lines;  // by the first partition
  for (const auto& [partitions, names] : groups.items()) {
    std::string line = "partitions " + partitions + ":";
    for (const json& name : names) line += " " + name.get<std::string>();
    if (names.size() == 1) line += " alone; add another, or they are not served while it is down";
    lines.emplace(std::stoi(partitions), line);
  }
  for (const auto& each : lines) std::printf("%s\n", each.second.c_str());
}

void print_stop_risks(const json& report) {
  if (!report["healthy"].get<bool>()) return;
  for (const json& risk : report["stop_risks"]) {
    std::printf("note: %s\n", risk.get<std::string>().c_str());
  }
}

void print_wrong_clocks(const json& nodes) {
  for (const json& node : nodes) {
    if (!node["told"].contains("clock_ahead_ms")) continue;
    const auto ms = node["told"]["clock_ahead_ms"].get<double>();
    std::printf("note: the clock of %s is %.0f s %s the cluster's clock\n",
                node["name"].get<std::string>().c_str(), std::abs(ms) / 1'000,
                ms > 0 ? "ahead of" : "behind");
  }
}

void print_report(const json& report) {
  std::printf("%s\n", report_summary(report).c_str());
  std::printf("configuration %u, in force from instance %llu\n",
              report["members"]["epoch"].get<unsigned>(),
              report["members"]["from"].get<unsigned long long>());
  print_nodes(report["nodes"]);
  if (report.contains("floor")) {
    std::printf("logs are kept from instance %s on, for %s\n", report["floor"].dump().c_str(),
                report["floor_held_by"].get<std::string>().c_str());
  }
  if (report.contains("partitions")) print_groups(report["partitions"]);
  for (const std::string& line : group_lines(report)) std::printf("%s\n", line.c_str());
  for (const json& wait : report["waits"]) std::printf("%s\n", wait.get<std::string>().c_str());
  for (const json& warning : report["warnings"]) {
    std::printf("warning: %s\n", warning.get<std::string>().c_str());
  }
  print_wrong_clocks(report["nodes"]);
  print_stop_risks(report);
  for (const auto& [name, answer] : report["by_node"].items()) {
    if (!answer.value("majority_lost", false)) continue;
    std::printf(
        "%s: %s: too many acceptors have lost their votes, so nothing can be decided; see its "
        "log\n",
        name.c_str(), answer["standing"].get<std::string>().c_str());
  }
  if (report.contains("advice")) std::printf("%s\n", report["advice"].get<std::string>().c_str());
  for (const auto& [name, refused] : report["refusals"].items()) {
    for (const json& each : refused) {
      std::printf("%s: %s\n", name.c_str(), each["refusal"].get<std::string>().c_str());
    }
  }
}

}  // namespace annulus::tools
