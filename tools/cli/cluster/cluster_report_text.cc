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

std::string reported_mebibytes(std::uint64_t bytes) {
  std::array<char, 32> text{};
  (void)std::snprintf(text.data(), text.size(), "%.1f MiB", static_cast<double>(bytes) / (1 << 20));
  return text.data();
}

/// What a node has in memory and on its disk.
std::string storage_text(const NodeStatus& told) {
  std::string text;
  const auto add = [&text](const std::string& part) { text += (text.empty() ? "" : "; ") + part; };
  if (told.log) {
    add("log " + std::to_string(told.log->full_percent) + " % full, " +
        reported_mebibytes(told.log->free_bytes) + " free");
  }
  if (told.has_slow_disk()) add("writes take " + std::to_string(told.log->slow_write_ms) + " ms");
  for (const auto& [service, store] : told.stores) {
    if (store.limit_bytes != 0) add(store_text(service, store.used_bytes, store.limit_bytes));
  }
  if (told.checkpoint) {
    const CheckpointStatus& checkpoint = *told.checkpoint;
    add("checkpoint of " + reported_mebibytes(checkpoint.bytes) + " at instance " +
        std::to_string(checkpoint.instance) + ", " + std::to_string(checkpoint.age_seconds) +
        " s old");
  }
  return text;
}

void print_nodes(const std::vector<NodeReport>& nodes) {
  constexpr const char* kRow = "%-9s %-16s %-8s %-22s %-20s %12s %8s  %s\n";
  std::printf(kRow, "kind", "name", "id", "address", "state", "instance", "lag", "storage");
  const auto text = [](std::optional<std::uint64_t> number) {
    return number ? std::to_string(*number) : "-";
  };
  for (const NodeReport& node : nodes) {
    std::printf(kRow, to_string(node.kind), node.name.c_str(), text(node.id).c_str(),
                node.address.c_str(), to_string(node.standing), text(node.told.instance()).c_str(),
                text(node.lag).c_str(), storage_text(node.told).c_str());
  }
}

std::string standby_state(const StandbyReport& standby) {
  if (!standby.has_status()) return standby.obstacle;
  const NodeStatus& told = standby.told;
  std::string text = "is at instance " + std::to_string(told.position.value_or(0));
  if (told.standby_lag_ms) text += ", " + std::to_string(*told.standby_lag_ms) + " ms behind";
  if (!told.waits.empty()) text += "; it " + told.waits;
  for (const std::string& fault : told.faults) text += "; it reports the fault " + fault;
  return text;
}

}  // namespace

std::string report_summary(const ClusterReport& report) {
  const std::vector<NodeReport>& nodes = report.nodes;
  const MemberList& members = report.members;
  const std::string running = std::to_string(acceptors_running(nodes)) + " of " +
                              std::to_string(members.acceptors.size()) + " acceptors and " +
                              std::to_string(replicas_running(nodes)) + " of " +
                              std::to_string(members.replicas.size()) + " replicas run";
  if (report.serves) {
    return "serves: " + (report.coordinator ? *report.coordinator + " coordinates, " : "") +
           running + ", and " + std::to_string(report.decided) + " instances are decided";
  }
  if (!report.network_reached && !report.slow_command) {
    return "unknown: this machine does not reach the cluster's network; here, " + running;
  }
  return "does not serve: " + report.texts(Finding::Level::kOutage).at(0) + "; " + running;
}

void print_groups(const ClusterReport& report) {
  std::multimap<int, std::string> lines;  // by the first partition
  for (const auto& [partitions, names] : report.partitions) {
    std::string line = "partitions " + partitions + ":";
    for (const std::string& name : names) line += " " + name;
    if (names.size() == 1) line += " alone; add another, or they are not served while it is down";
    lines.emplace(std::stoi(partitions), line);
  }
  for (const auto& each : lines) std::printf("%s\n", each.second.c_str());
}

void print_stop_risks(const ClusterReport& report) {
  if (!report.is_healthy()) return;
  for (const std::string& risk : report.stop_risks()) {
    std::printf("note: %s\n", risk.c_str());
  }
}

void print_wrong_clocks(const std::vector<NodeReport>& nodes) {
  for (const NodeReport& node : nodes) {
    if (node.told.clock_ahead_ms == 0) continue;
    const auto ms = static_cast<double>(node.told.clock_ahead_ms);
    std::printf("note: the clock of %s is %.0f s %s the cluster's clock\n", node.name.c_str(),
                std::abs(ms) / 1'000, ms > 0 ? "ahead of" : "behind");
  }
}

/// An acceptor that the backup cannot reach reports too high an age, so the lowest one counts.
static void print_backup_age(const std::vector<NodeReport>& nodes) {
  constexpr std::uint64_t kBehindMs = 60'000;
  const NodeStatus* best = nullptr;
  for (const NodeReport& node : nodes) {
    if (node.told.backup_age_ms == 0) continue;
    if (best == nullptr || node.told.backup_age_ms < best->backup_age_ms) best = &node.told;
  }
  if (best == nullptr) return;
  std::printf("the continuous backup has an age of %.1f s\n",
              static_cast<double>(best->backup_age_ms) / 1'000);
  if (best->backup_age_ms > kBehindMs) {
    std::puts("warning: the continuous backup is behind; start it, or read its log");
  }
  if (best->backup_failures != 0) {
    std::puts("warning: the continuous backup fails to take or remove full backups; read its log");
  }
}

void print_second_site(const SecondSite& site) {
  for (const StandbyReport& each : site.standbys) {
    std::printf("standby %s %s\n", each.name.c_str(), standby_state(each).c_str());
    if (!site.can_take_over() || !each.has_status() || each.obstacle.empty()) continue;
    std::printf("warning: the standby %s %s\n", each.name.c_str(), each.obstacle.c_str());
  }
  if (site.can_take_over()) {
    std::puts("the second site could take over");
  } else {
    std::printf("the second site cannot take over: %s\n", site.obstacle.c_str());
  }
}

void print_report(const ClusterReport& report) {
  std::printf("%s\n", report_summary(report).c_str());
  std::printf("configuration %u, in force from instance %llu\n", report.members.epoch,
              static_cast<unsigned long long>(report.members.from));
  print_nodes(report.nodes);
  if (report.floor) {
    std::printf("logs are kept from instance %s on, for %s\n",
                std::to_string(*report.floor).c_str(), report.floor_held_by.c_str());
  }
  print_groups(report);
  for (const std::string& line : group_lines(report.summary)) std::printf("%s\n", line.c_str());
  for (const std::string& wait : report.problems()) std::printf("%s\n", wait.c_str());
  for (const std::string& warning : report.warnings()) {
    std::printf("warning: %s\n", warning.c_str());
  }
  print_backup_age(report.nodes);
  print_wrong_clocks(report.nodes);
  print_stop_risks(report);
  for (const auto& [name, answer] : report.memberships) {
    if (!answer.majority_lost) continue;
    std::printf(
        "%s: %s: too many acceptors have lost their votes, so nothing can be decided; see its "
        "log\n",
        name.c_str(), to_string(answer.standing));
  }
  if (!report.advice.empty()) std::printf("%s\n", report.advice.c_str());
  for (const auto& [name, refused] : report.refusals) {
    for (const RefusedPeer& each : refused) {
      std::printf("%s: %s\n", name.c_str(), each.refusal.c_str());
    }
  }
}

}  // namespace annulus::tools
