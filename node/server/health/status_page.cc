#include "node/server/health/status_page.h"

#include <algorithm>
#include <charconv>
#include <cmath>

#include "consensus/stages/node_reporting.h"
#include "node/server/health/bottleneck.h"
#include "node/server/health/network_load.h"
#include "node/server/health/page_files.h"
#include "node/server/health/recent_traces.h"
#include "node/server/health/store_text.h"
#include "node/server/health/verdict.h"
#include "node/server/status/status_json.h"

namespace annulus::tools {
namespace {

constexpr std::size_t kHistoryPoints = 300;
/// They are indexed by the level of the worst finding.
constexpr const char* kHeadlines[] = {"Not serving", "Serving, with problems",
                                      "Serving, at a limit", "Serving"};

double client_commands_rate(const Period& period) {
  return period.total_rate("proxy", "commands_local") +
         period.total_rate("proxy", "commands_replicated");
}

/// Every replica counts the ordered commands of all groups.
double ordered_commands_rate(const Period& period) {
  double rate = 0;
  for (const auto& each : period.now.by_node("worker", "commands")) {
    rate = std::max(rate, period.rate({each.first, "worker", "commands"}));
  }
  return rate;
}

void add_members(const ClusterView& view, const Figures& figures, ProcessReport& report) {
  const std::string coordinator = coordinator_name(view, figures);
  report.coordinator = coordinator;
  report.acceptors = view.acceptors;
  report.acceptors_heard = view.acceptors_heard;
  for (const NodeView& node : view.nodes) {
    constexpr const char* kStates[] = {"unknown", "up", "down"};
    const char* const state = kStates[static_cast<std::size_t>(node.presence)];
    report.nodes.push_back(
        {node.name, node.server, node.kind, node.is_local, node.waits.empty() ? state : "waiting"});
  }
  for (const auto& each : figures.by_node("order", "route")) {
    std::vector<std::string> ring;
    for (auto left = static_cast<std::uint64_t>(each.second); left != 0;
         left /= consensus::kRouteFigureBase) {
      const std::size_t index = left % consensus::kRouteFigureBase - 1;
      if (index < view.nodes.size()) ring.insert(ring.begin(), view.nodes[index].name);
    }
    // The last decision may have been made under an earlier coordinator.
    if (!ring.empty() && ring.back() == coordinator) report.ring = ring;
  }
}

void add_load(const Period& period, ProcessReport& report) {
  const auto latency = client_latency(period);
  report.commands_per_second = client_commands_rate(period);
  report.ordered_per_second = ordered_commands_rate(period);
  report.p50_ns = latency.at(0.5);
  report.p99_ns = latency.at(0.99);
  report.log_write_ns = period.recorded("log_write_ns").at(0.5);
  double clients = 0;
  for (const auto& each : period.now.by_node("proxy", "connections_open")) clients += each.second;
  report.clients = clients;
  report.native = native_load(period);
  for (const auto& [key, total] : period.now.values) {
    if (key.name != "executed" || !key.stage.starts_with(kServiceStage)) continue;
    if (period.growth(key) == 0) continue;
    double& nanos = report.command_ns[key.stage.substr(kServiceStage.size())];
    nanos =
        std::max(nanos, period.growth({key.node, key.stage, "execution_ns"}) / period.growth(key));
  }
  report.stores = store_uses(period.now);
  report.stages = stage_loads(period);
  report.worker_waits = worker_waits(period);
}

void add_recoveries(const ClusterView& view, const Period& period,
                    const std::map<std::string, double>& classes_to_load, ProcessReport& report) {
  for (const NodeView& node : view.nodes) {
    if (node.kind != NodeKind::kReplica) continue;
    const auto figure = [&](const char* stage, const char* name) {
      return period.now.value({node.name, stage, name});
    };
    const auto whole = [](double number) { return std::to_string(std::llround(number)); };
    const double missing = figure("loader", "classes_missing");
    const auto first = classes_to_load.find(node.name);
    const double classes = std::max(first != classes_to_load.end() ? first->second : 0, missing);
    const double left = figure("order", "decided_instance") - figure("worker", "executed_instance");
    if (missing != 0) {
      const std::string text =
          node.name + " has " + whole(missing) + " key classes left to load. It has read " +
          whole(figure("loader", "bytes_from_disk") / (1 << 20)) + " MiB from its disk and " +
          whole(figure("loader", "bytes_from_peers") / (1 << 20)) + " MiB from other replicas.";
      report.recoveries.push_back({text, 1 - missing / classes});
    } else if (!node.waits.empty() && left > 0) {
      const std::string text = node.name + " has " + whole(left) +
                               " instances of the log left, and executes " +
                               whole(period.rate({node.name, "worker", "values"})) + " a second.";
      report.recoveries.push_back({text});
    }
  }
}

}  // namespace

StatusPage::StatusPage(const dataplane::Registry& registry, std::function<ClusterView()> view)
    : registry_(registry),
      view_(std::move(view)),
      older_(Figures::read(registry)),
      newer_(older_) {}

void StatusPage::publish_on(TelemetryServer& server) const {
  server.publish("/", "text/html; charset=utf-8", [](const std::string&) { return kPageHtml; });
  server.publish("/status.css", "text/css", [](const std::string&) { return kPageCss; });
  server.publish("/status.js", "text/javascript", [](const std::string&) { return kPageScript; });
  server.publish(kStatusReportPath, "application/json",
                 [this](const std::string& query) { return report(query == "history"); });
  server.publish(kTraceReportPath, "application/json", [this](const std::string& query) {
    int seconds = kTraceSeconds;
    std::from_chars(query.data(), query.data() + query.size(), seconds);
    const Nanos now = dataplane::TscClock().now();
    const Nanos since = now - std::clamp(seconds, 1, dataplane::kRecentSecondsMax) * kSecond;
    return write_status(trace_report(view_(), consensus::traces_of_process(),
                                     dataplane::stalls_of_process(), since, now));
  });
}

void StatusPage::poll() {
  const auto now = std::chrono::steady_clock::now();
  if (now - read_at_ < std::chrono::seconds(1)) return;
  read_at_ = now;
  older_ = std::exchange(newer_, Figures::read(registry_));
  const Period period{older_, newer_};
  const auto latency = client_latency(period);
  const double commands = client_commands_rate(period) + native_load(period).commands_per_second;
  const auto whole = [](double number) { return static_cast<std::uint64_t>(std::llround(number)); };
  history_.push_back({whole(1e3 * newer_.time_seconds), whole(commands),
                      whole(ordered_commands_rate(period)), latency.at(0.5), latency.at(0.99)});
  if (history_.size() > kHistoryPoints) history_.pop_front();
  for (const auto& [replica, missing] : newer_.by_node("loader", "classes_missing")) {
    // All classes count as missing until the replica knows which are empty, as most usually are.
    const bool is_loading = missing != 0 && missing < newer_.value({replica, "loader", "classes"});
    classes_to_load_[replica] = is_loading ? std::max(classes_to_load_[replica], missing) : 0;
  }
}

std::string StatusPage::report(bool with_history) const {
  const ClusterView view = view_();
  const Figures figures = Figures::read(registry_);
  const Period period{older_, figures};
  ProcessReport all{view.cluster, view.process, ANNULUS_RELEASE, judge(view, period)};
  all.headline = kHeadlines[static_cast<std::size_t>(all.level())];
  add_members(view, figures, all);
  add_load(period, all);
  add_recoveries(view, period, classes_to_load_, all);
  all.summary = view.groups;
  all.network = network_load(view, period);
  if (with_history) all.history.emplace(history_.begin(), history_.end());
  return write_status(std::move(all));
}

}  // namespace annulus::tools
