#include "tools/cli/top/top.h"

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>
#include <set>

#include "node/server/health/bottleneck.h"
#include "node/server/health/group_summary.h"
#include "node/server/health/store_text.h"
#include "node/server/health/units.h"
#include "node/server/status/status_json.h"
#include "tools/cli/top/usual_drops.h"

namespace annulus::tools {
namespace {

using nlohmann::json;

constexpr std::size_t kCausesShown = 3;

void add_headline(const std::vector<ProcessReport>& reports, Screen& screen) {
  const ProcessReport& worst = *std::ranges::min_element(reports, {}, &ProcessReport::level);
  const ProcessReport& best =
      *std::ranges::max_element(reports, {}, [](const ProcessReport& report) {
        return std::pair{report.serves(), !report.coordinator.empty()};
      });
  std::string text = worst.headline;
  if (worst.serves() != best.serves()) {
    text = "Serving, but not on " + worst.process;
  }
  if (best.acceptors != 0) {
    const std::string& coordinator = best.coordinator;
    text += ": " +
            (coordinator.empty() ? "no coordinator is known" : coordinator + " coordinates") +
            ", " + std::to_string(best.acceptors_heard) + " of " + std::to_string(best.acceptors) +
            " acceptors answer";
  }
  add_wrapped(screen, text + ".");
}

std::string clients_text(double commands_per_second, double clients) {
  return count_text(commands_per_second) + "/s from " + count_text(clients) +
         (clients == 1 ? " client" : " clients");
}

std::string latency_text(std::uint64_t p50_ns, std::uint64_t p99_ns) {
  return p99_ns == 0 ? "no recent replies"
                     : "p50 " + duration_text(static_cast<double>(p50_ns)) + ", p99 " +
                           duration_text(static_cast<double>(p99_ns));
}

/// The commands and clients of proxies add up over the processes. The other figures are the highest
/// of any, also those of native clients, which report to every replica.
void add_summary(const std::vector<ProcessReport>& reports, Screen& screen) {
  ProcessReport all;
  std::map<std::string, std::pair<std::uint64_t, std::uint64_t>> stores;
  std::map<std::string, double> command_ns;  // by service
  NativeLoad& native = all.native;
  for (const ProcessReport& report : reports) {
    if (report.native.clients > native.clients) native = report.native;
    for (const auto& [service, nanos] : report.command_ns) {
      command_ns[service] = std::max(command_ns[service], nanos);
    }
    all.commands_per_second += report.commands_per_second;
    all.clients += report.clients;
    all.ordered_per_second = std::max(all.ordered_per_second, report.ordered_per_second);
    all.p50_ns = std::max(all.p50_ns, report.p50_ns);
    all.p99_ns = std::max(all.p99_ns, report.p99_ns);
    for (const StoreUse& store : report.stores) {
      auto& fullest = stores[store.service];
      fullest = std::max(fullest, std::pair{store.used_bytes, store.limit_bytes});
    }
  }
  add_wrapped(screen, "Commands  " +
                          clients_text(all.commands_per_second + native.commands_per_second,
                                       all.clients + native.clients) +
                          (native.clients == 0 ? " here, " : ", ") +
                          count_text(all.ordered_per_second) + "/s ordered in the cluster");
  add_wrapped(screen, "Latency   " + latency_text(all.p50_ns, all.p99_ns));
  if (native.clients != 0) {
    add_wrapped(screen, "Native    " + clients_text(native.commands_per_second, native.clients) +
                            ", " + latency_text(native.p50_ns, native.p99_ns) + ", " +
                            count_text(std::ceil(native.timeouts_per_second)) + " timeouts/s");
  }
  std::string times;
  for (const auto& [service, nanos] : command_ns) {
    times += (times.empty() ? "" : ", ") + service + " " + duration_text(nanos);
  }
  if (!times.empty()) add_wrapped(screen, "Services  " + times + " a command");
  std::string memory;
  for (const auto& [service, bytes] : stores) {
    memory += (memory.empty() ? "" : ", ") + store_text(service, bytes.first, bytes.second);
  }
  if (!memory.empty()) add_wrapped(screen, "Memory    " + memory);
}

std::string bit_rate_text(double bits) {
  return bits < 999.5e6 ? rounded_text(bits / 1e6) + " Mbit/s"
                        : rounded_text(bits / 1e9) + " Gbit/s";
}

void add_transports(const std::vector<ProcessReport>& reports, Screen& screen) {
  std::set<std::string> shown;
  for (const ProcessReport& report : reports) {
    if (!report.network) continue;
    const NetworkLoad& load = *report.network;
    std::string text = "Network   " + load.transport + ", MTU " + std::to_string(load.mtu);
    if (load.link_mbps != 0)
      text += ", " + bit_rate_text(1e6 * static_cast<double>(load.link_mbps));
    if (shown.insert(text).second) add_wrapped(screen, text);
  }
}

void add_traffic(const std::vector<ProcessReport>& reports, Screen& screen) {
  std::vector<Screen> rows = {
      {"PROCESS", "WAY", "PACKETS/S", "MBIT/S", "QUEUE", "ERRORS/S", "OVERFLOWS/S"}};
  for (const ProcessReport& report : reports) {
    if (!report.network) continue;
    const NetworkLoad& load = *report.network;
    const auto& fill = load.receive_queue_fill;
    const auto& waiting = load.frames_waiting_to_send;
    rows.push_back({report.process, "in", count_text(load.received.packets),
                    rounded_text(8e-6 * load.received.bytes), fill ? percent_text(*fill) : "-",
                    count_text(load.errors), count_text(load.overflows)});
    rows.push_back({"", "out", count_text(load.sent.packets), rounded_text(8e-6 * load.sent.bytes),
                    waiting ? std::to_string(*waiting) + " wait" : "-", "", ""});
  }
  add_table(screen, 2, rows);
}

void add_groups(const std::vector<ProcessReport>& reports, Screen& screen) {
  const auto report = std::ranges::find_if(
      reports, [](const ProcessReport& each) { return each.summary.has_value(); });
  if (report == reports.end()) return;
  screen.emplace_back();
  for (std::string& line : group_lines(*report->summary)) add_wrapped(screen, std::move(line));
}

/// The processes of a machine often find the same, so each text and each advice appears once.
void add_findings(const std::vector<ProcessReport>& reports, Screen& screen) {
  std::vector<Finding> findings;
  std::set<std::string> texts;
  for (const ProcessReport& report : reports) {
    for (const Finding& finding : report.findings) {
      if (texts.insert(finding.text).second) findings.push_back(finding);
    }
  }
  std::ranges::stable_sort(findings, {}, [](const Finding& finding) {
    return std::pair{finding.level, finding.advice};
  });
  if (!findings.empty() && findings.front().level != Finding::Level::kNote) {
    std::erase_if(findings,
                  [](const Finding& finding) { return finding.level == Finding::Level::kNote; });
  }
  screen.emplace_back();
  for (std::size_t i = 0; i < findings.size(); ++i) {
    add_wrapped(screen, findings[i].text);
    const std::string& advice = findings[i].advice;
    const bool is_repeated = i + 1 < findings.size() && findings[i + 1].advice == advice;
    if (!advice.empty() && !is_repeated) add_wrapped(screen, "  " + advice);
  }
  for (const ProcessReport& report : reports) {
    for (const auto& recovery : report.recoveries) add_wrapped(screen, recovery.text);
  }
}

void add_worker_waits(const std::vector<ProcessReport>& reports, Screen& screen) {
  std::vector<Screen> rows = {{"REPLICA", "ALL WORKERS WAIT FOR", "TIME"}};
  for (const ProcessReport& report : reports) {
    for (const WorkerWaits& waits : report.worker_waits) {
      rows.push_back({waits.replica, "any command", percent_text(waits.share)});
      const auto& causes = waits.causes;
      for (std::size_t i = 0; i < std::min(causes.size(), kCausesShown); ++i) {
        rows.push_back({"", causes[i].text, percent_text(causes[i].share)});
      }
    }
  }
  add_table(screen, 2, rows);
}

/// Each node has its own snapshot, which also has what belongs to the whole process.
std::map<std::int64_t, Figures> figures_by_pid(const std::vector<std::string>& snapshots) {
  std::map<std::int64_t, Figures> all;
  for (const std::string& text : snapshots) {
    const json snapshot = json::parse(text);
    Figures& figures = all[snapshot["pid"].get<std::int64_t>()];
    figures.time_seconds = snapshot["time_ns"].get<double>() / 1e9;
    figures.cycles_per_second = snapshot["cycles_per_second"];
    std::map<FigureKey, std::uint64_t> values;
    for (const json& group : snapshot["groups"]) {
      for (const auto& [name, value] : group["values"].items()) {
        values[{group["node"], group["stage"], name}] += value.get<std::uint64_t>();
      }
    }
    for (const json& gauge : snapshot["gauges"]) {
      values[{gauge["node"], gauge["stage"], gauge["name"]}] = gauge["value"];
    }
    figures.values.merge(values);
    for (const json& entry : snapshot["histograms"]) {
      auto& histogram =
          figures.histograms[{entry["node"].get<std::string>(), entry["name"].get<std::string>()}];
      histogram.buckets.assign(dataplane::Histogram::kBuckets, 0);
      histogram.count = entry["count"];
      histogram.max = entry["max"];
      for (const json& bucket : entry["buckets"]) {
        const auto index = bucket[0].get<std::size_t>();
        if (index < histogram.buckets.size()) histogram.buckets[index] = bucket[1];
      }
    }
  }
  return all;
}

void add_stages(const std::vector<Period>& periods, Screen& screen) {
  std::vector<Screen> rows = {
      {"NODE", "STAGE", "CPU", "BUSY", "ITEMS/S", "BATCH", "QUEUED", "LONG/S", "LONGEST"}};
  for (const Period& period : periods) {
    for (const StageLoad& load : stage_loads(period)) {
      const auto key = [&](const char* name) {
        return FigureKey{load.node, "stage." + load.stage, name};
      };
      const Figures& now = period.now;
      const double turns = std::max(period.growth(key("useful_turns")), 1.0);
      rows.push_back(
          {load.node, load.stage, std::to_string(load.cpu), percent_text(load.busy),
           count_text(period.rate(key("items"))), rounded_text(period.growth(key("items")) / turns),
           count_text(now.value(key("deliveries_waiting")) + now.value(key("replies_waiting"))),
           count_text(period.rate(key("long_turns"))),
           duration_text(1e9 * now.value(key("longest_turn_cycles")) / now.cycles_per_second)});
    }
  }
  add_table(screen, 2, rows);
}

void add_histograms(const std::vector<Period>& periods, Screen& screen) {
  std::vector<Screen> rows = {{"NODE", "MEASURE", "COUNT", "P50", "P99", "P99.9", "MAX"}};
  for (const Period& period : periods) {
    for (const auto& each : period.now.histograms) {
      const auto& [node, name] = each.first;
      const auto recent = period.recorded(name, node);
      if (recent.count == 0) continue;
      const bool is_time = name.ends_with("_ns");
      rows.push_back({node, is_time ? name.substr(0, name.size() - 3) : name,
                      count_text(static_cast<double>(recent.count))});
      for (const double quantile : {0.5, 0.99, 0.999, 1.0}) {
        const auto value = static_cast<double>(recent.at(quantile));
        rows.back().push_back(is_time ? duration_text(value) : count_text(value));
      }
    }
  }
  add_table(screen, 2, rows);
}

void add_disks(const Figures& figures, Screen& screen) {
  const auto whole = [&](const std::string& node, const char* stage, const char* name) {
    return std::to_string(std::llround(figures.value({node, stage, name})));
  };
  for (const auto& [node, trims] : figures.by_node("log", "trims")) {
    const std::string replica = whole(node, "order", "floor_held_by");
    add_wrapped(screen, node + ": log " + whole(node, "order", "log_full_percent") +
                            " % full, kept from instance " +
                            whole(node, "order", "floor_instance") +
                            (replica == "0" ? "" : " for the replica with id " + replica));
  }
  for (const auto& [node, instance] : figures.by_node("checkpoint", "held_instance")) {
    const double mebibytes = figures.value({node, "checkpoint_file", "room_used"}) / (1 << 20);
    std::string text = instance == 0 ? "no checkpoint"
                                     : "checkpoint to instance " +
                                           whole(node, "checkpoint", "held_instance") + ", " +
                                           rounded_text(mebibytes) + " MiB";
    const std::string age = whole(node, "cluster", "checkpoint_age_seconds");
    if (age != "0") text += ", " + age + " s old";
    const std::string failed = whole(node, "checkpoint", "failed");
    if (failed != "0") text += "; " + failed + " could not be written";
    add_wrapped(screen, node + ": " + text);
  }
}

void add_drops(const std::vector<Period>& periods, Screen& screen) {
  std::vector<Screen> rows = {{"NODE", "STAGE", "DROPPED", "TOTAL", "NEW"}};
  std::map<std::string, std::pair<std::uint64_t, double>> usual;
  for (const Period& period : periods) {
    for (const auto& [key, total] : period.now.values) {
      if (total == 0 || key.name.find("drop") == std::string::npos) continue;
      if (const char* const reason = usual_reason_of_drop(key)) {
        usual[reason].first += total;
        usual[reason].second += period.growth(key);
      } else if (!is_detail_of_usual_drop(key)) {
        rows.push_back(
            {key.node, key.stage, key.name, std::to_string(total), count_text(period.growth(key))});
      }
    }
  }
  add_table(screen, 3, rows);
  rows = {{"USUAL DROPS", "TOTAL", "NEW"}};
  for (const auto& [reason, sums] : usual) {
    rows.push_back({reason, std::to_string(sums.first), count_text(sums.second)});
  }
  add_table(screen, 1, rows);
}

}  // namespace

std::vector<std::string> render_verdict(const std::vector<std::string>& reports) {
  std::map<std::string, std::vector<ProcessReport>> clusters;
  for (const std::string& text : reports) {
    if (const auto report = read_status<ProcessReport>(text))
      clusters[report->cluster].push_back(*report);
  }
  Screen screen;
  for (const auto& [cluster, own] : clusters) {
    if (!screen.empty()) screen.emplace_back();
    if (clusters.size() > 1) add_wrapped(screen, "Cluster " + cluster);
    add_headline(own, screen);
    add_summary(own, screen);
    add_transports(own, screen);
    add_groups(own, screen);
    add_findings(own, screen);
    add_worker_waits(own, screen);
    add_traffic(own, screen);
  }
  return screen;
}

std::vector<std::string> render_tables(const std::vector<std::string>& previous,
                                       const std::vector<std::string>& current) {
  std::map<std::int64_t, Figures> before = figures_by_pid(previous);
  const std::map<std::int64_t, Figures> now = figures_by_pid(current);
  std::vector<Period> periods;
  for (const auto& [pid, figures] : now) {
    periods.push_back(
        {before.try_emplace(pid, Figures{figures.time_seconds}).first->second, figures});
  }
  Screen screen;
  add_stages(periods, screen);
  add_histograms(periods, screen);
  screen.emplace_back();
  for (const Period& period : periods) add_disks(period.now, screen);
  if (screen.back().empty()) screen.pop_back();
  add_drops(periods, screen);
  return screen;
}

}  // namespace annulus::tools
