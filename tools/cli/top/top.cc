#include "tools/cli/top/top.h"

#include <ncurses.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <chrono>
#include <cstdio>
#include <filesystem>
#include <map>
#include <nlohmann/json.hpp>
#include <thread>
#include <tuple>

#include "dataplane/counters.h"
#include "tools/cli/cluster/store_text.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"
#include "tools/cli/node/node_faults.h"
#include "tools/cli/telemetry/telemetry.h"
#include "tools/cli/top/bottleneck.h"

namespace annulus::tools {
namespace {

using dataplane::Histogram;
using Json = nlohmann::json;

template <typename... TopArguments>
std::string line(const char* format, TopArguments... arguments) {
  char text[256];
  std::snprintf(text, sizeof text, format, arguments...);
  return text;
}

/// One process between two snapshots.
struct Interval {
  Json before;  // null without an earlier one
  Json now;
  double seconds() const {
    if (before.is_null()) return 0;
    return (now["time_ns"].get<double>() - before["time_ns"].get<double>()) / 1e9;
  }
};

using GroupKey = std::tuple<std::string, std::string, std::string>;  // node, stage, counter

/// Every counter of a snapshot by name; of groups that share a name, the sum.
std::map<GroupKey, std::uint64_t> counters_of(const Json& snapshot) {
  std::map<GroupKey, std::uint64_t> counters;
  if (snapshot.is_null()) return counters;
  for (const Json& group : snapshot["groups"]) {
    for (const auto& [name, value] : group["values"].items()) {
      counters[{group["node"], group["stage"], name}] += value.get<std::uint64_t>();
    }
  }
  return counters;
}

/// The counters' growth over an interval.
std::map<GroupKey, std::uint64_t> growth(const Interval& interval) {
  std::map<GroupKey, std::uint64_t> counters = counters_of(interval.now);
  for (const auto& [key, value] : counters_of(interval.before)) counters[key] -= value;
  return counters;
}

void render_stages(const Interval& interval, std::vector<std::string>& out) {
  const std::map<GroupKey, std::uint64_t> grown = growth(interval);
  const std::map<GroupKey, std::uint64_t> whole = counters_of(interval.now);
  std::map<GroupKey, std::uint64_t> gauges;
  for (const Json& gauge : interval.now["gauges"]) {
    gauges[{gauge["node"], gauge["stage"], gauge["name"]}] = gauge["value"];
  }
  const double hertz = interval.now["cycles_per_second"].get<double>();
  for (const auto& [key, items] : grown) {
    // clang 14 does not let a lambda capture a structured binding.
    const auto& node = std::get<0>(key);
    const auto& stage = std::get<1>(key);
    if (std::get<2>(key) != "items") continue;
    const auto of = [&](const std::map<GroupKey, std::uint64_t>& from, const char* which) {
      const auto found = from.find({node, stage, which});
      return found == from.end() ? 0.0 : static_cast<double>(found->second);
    };
    const double useful = of(grown, "useful_cycles");
    const double all =
        interval.seconds() > 0 ? hertz * interval.seconds() : useful + of(grown, "idle_cycles");
    const double turns = of(grown, "useful_turns");
    std::string rings;
    for (const auto& [gauge, value] : gauges) {
      if (std::get<0>(gauge) != node || std::get<1>(gauge) != stage) continue;
      if (std::get<2>(gauge) == "cpu") continue;
      rings += " " + std::get<2>(gauge) + "=" + std::to_string(value);
    }
    const auto cpu = gauges.find({node, stage, "cpu"});
    out.push_back(line("%-14s %-10s %4s %7.1f%% %12.0f %8.1f %10.1f %s", node.c_str(),
                       stage.c_str(),
                       cpu == gauges.end() ? "-" : std::to_string(cpu->second).c_str(),
                       all > 0 ? 100 * useful / all : 0,
                       interval.seconds() > 0 ? static_cast<double>(items) / interval.seconds()
                                              : static_cast<double>(items),
                       turns > 0 ? static_cast<double>(items) / turns : 0,
                       of(whole, "longest_turn_cycles") / hertz * 1e6, rings.c_str()));
  }
}

/// All shares are 0 without an earlier snapshot.
std::vector<StageLoad> stage_loads(const Interval& interval) {
  const std::map<GroupKey, std::uint64_t> grown = growth(interval);
  const double cycles = interval.now["cycles_per_second"].get<double>() * interval.seconds();
  std::vector<StageLoad> loads;
  for (const Json& gauge : interval.now["gauges"]) {
    const auto useful = grown.find({gauge["node"], gauge["stage"], "useful_cycles"});
    if (gauge["name"] != "cpu" || useful == grown.end()) continue;
    const std::string group = gauge["stage"];  // such as "stage.worker"
    loads.push_back({interval.now["process"], gauge["node"], group.substr(group.find('.') + 1),
                     gauge["value"],
                     cycles > 0 ? static_cast<double>(useful->second) / cycles : 0});
  }
  return loads;
}

void render_bottleneck(const std::vector<Interval>& intervals, std::vector<std::string>& out) {
  std::vector<StageLoad> loads;
  for (const Interval& interval : intervals) {
    if (interval.seconds() > 0) std::ranges::move(stage_loads(interval), std::back_inserter(loads));
  }
  std::ranges::move(describe_bottleneck(loads), std::back_inserter(out));
}

void render_cores(const Interval& interval, std::vector<std::string>& out) {
  const std::map<GroupKey, std::uint64_t> grown = growth(interval);
  std::map<std::uint64_t, double> useful;  // by CPU
  for (const StageLoad& load : stage_loads(interval)) useful[load.cpu] += load.busy;
  const std::string process = interval.now["process"];
  for (const auto& [cpu, busy] : useful) {
    const std::string node = "cpu" + std::to_string(cpu);
    const auto of = [&](const char* name) {
      const auto found = grown.find({node, "core", name});
      return found == grown.end() ? 0.0 : static_cast<double>(found->second);
    };
    out.push_back(line("%-14s %-10s %4s %7.1f%%  yields %.0f, sleeps %.0f, stalls %.0f (%.1f ms)",
                       process.c_str(), "core", std::to_string(cpu).c_str(), 100 * busy,
                       of("yields"), of("sleeps"), of("stalls"), of("stalled_nanos") / 1e6));
  }
}

/// Every counter and gauge of a snapshot.
std::map<GroupKey, std::uint64_t> figures_of(const Json& snapshot) {
  std::map<GroupKey, std::uint64_t> all = counters_of(snapshot);
  for (const Json& gauge : snapshot["gauges"]) {
    all[{gauge["node"], gauge["stage"], gauge["name"]}] = gauge["value"];
  }
  return all;
}

/// The nodes' faults, and how full the replicas' stores are.
void render_health(const Interval& interval, std::vector<std::string>& out) {
  const std::map<GroupKey, std::uint64_t> all = figures_of(interval.now);
  for (const auto& [key, value] : all) {
    const auto& [node, stage, name] = key;
    if (value == 0) continue;
    const std::string label = line("%-14s ", node.c_str());
    for (const NodeFault& fault : node_faults()) {
      if (stage == fault.stage && name == fault.gauge) out.push_back(label + fault.sentence);
    }
    const auto used = all.find({node, stage, "used_bytes"});
    if (!stage.starts_with(kServiceStage) || name != "limit_bytes" || used == all.end()) continue;
    out.push_back(label + store_text(stage.substr(kServiceStage.size()), used->second, value));
  }
}

/// Reports what nodes have stored, and how much of it replicas still have to load.
void render_disks(const Interval& interval, std::vector<std::string>& out) {
  const std::map<GroupKey, std::uint64_t> all = figures_of(interval.now);
  for (const auto& [key, value] : all) {
    const std::string& node = std::get<0>(key);
    const auto of = [&](const char* stage, const char* name) {
      const auto found = all.find({node, stage, name});
      return found == all.end() ? 0.0 : static_cast<double>(found->second);
    };
    if (key == GroupKey{node, "log", "trims"}) {
      out.push_back(line("%-14s log %.0f %% full, kept from instance %.0f", node.c_str(),
                         of("order", "log_full_percent"), of("order", "floor_instance")));
      const double replica = of("order", "floor_held_by");
      if (replica != 0) out.back() += line(" for the replica with id %.0f", replica);
    }
    if (key != GroupKey{node, "checkpoint", "held_instance"}) continue;
    std::string text =
        line("%-14s checkpoint to instance %.0f, %.1f MiB", node.c_str(),
             static_cast<double>(value), of("checkpoint_file", "room_used") / (1 << 20));
    if (value == 0) text = line("%-14s no checkpoint", node.c_str());
    if (const double age = of("cluster", "checkpoint_age_seconds"); age != 0)
      text += line(", %.0f s old", age);
    if (const double failed = of("checkpoint", "failed"); failed != 0)
      text += line("; %.0f could not be written", failed);
    out.push_back(text);
  }
}

void render_drops(const Interval& interval, std::vector<std::string>& out) {
  const std::map<GroupKey, std::uint64_t> whole = counters_of(interval.now);
  for (const auto& [key, increase] : growth(interval)) {
    const auto& [node, stage, name] = key;
    if (name.find("drop") == std::string::npos || whole.at(key) == 0) continue;
    out.push_back(line("%-14s %-10s %-28s %12llu (+%llu)", node.c_str(), stage.c_str(),
                       name.c_str(), static_cast<unsigned long long>(whole.at(key)),
                       static_cast<unsigned long long>(increase)));
  }
}

Histogram::Snapshot histogram_of(const Json& entry) {
  Histogram::Snapshot snapshot;
  snapshot.buckets.resize(Histogram::kBuckets);
  for (const Json& bucket : entry["buckets"]) {
    const auto index = bucket[0].get<std::size_t>();
    if (index < snapshot.buckets.size()) snapshot.buckets[index] = bucket[1];
  }
  snapshot.count = entry["count"];
  snapshot.max = entry["max"];
  return snapshot;
}

void render_latencies(const Interval& interval, std::vector<std::string>& out) {
  for (const Json& entry : interval.now["histograms"]) {
    Histogram::Snapshot snapshot = histogram_of(entry);
    if (!interval.before.is_null()) {
      for (const Json& earlier : interval.before["histograms"]) {
        if (earlier["node"] != entry["node"] || earlier["name"] != entry["name"]) continue;
        snapshot = snapshot.since(histogram_of(earlier));
      }
    }
    if (snapshot.count == 0) continue;
    const auto us = [&](double quantile) {
      return static_cast<double>(snapshot.at(quantile)) / 1e3;
    };
    out.push_back(line(
        "%-14s %-20s %12llu %9.1f %9.1f %9.1f %9.1f", entry["node"].get<std::string>().c_str(),
        entry["name"].get<std::string>().c_str(), static_cast<unsigned long long>(snapshot.count),
        us(0.5), us(0.99), us(0.999), static_cast<double>(snapshot.max) / 1e3));
  }
}

/// One snapshot of each process whose socket lies in `directory` and answers.
std::vector<std::string> fetch_all(const std::string& directory) {
  std::vector<std::string> paths;
  std::error_code failure;
  for (const auto& entry : std::filesystem::directory_iterator(directory, failure)) {
    if (entry.is_socket() && entry.path().extension() == ".sock") paths.push_back(entry.path());
  }
  std::sort(paths.begin(), paths.end());
  std::vector<std::string> snapshots;
  for (const std::string& path : paths) {
    Result<std::string> text = fetch_telemetry(path);
    if (text) snapshots.push_back(std::move(text).value());
  }
  return snapshots;
}

struct TopArguments {
  std::string directory;
  double interval = 1;
  bool once = false;
  bool json = false;
};

int show_live(const TopArguments& arguments) {
  initscr();
  noecho();
  curs_set(0);
  timeout(static_cast<int>(arguments.interval * 1'000));
  std::vector<std::string> previous = fetch_all(arguments.directory);
  for (int key = getch(); key != 'q'; key = getch()) {
    std::vector<std::string> current = fetch_all(arguments.directory);
    erase();
    int row = 0;
    for (const std::string& text : render_top(previous, current)) {
      mvaddnstr(row++, 0, text.c_str(), COLS);
    }
    mvaddnstr(LINES - 1, 0, "q: quit", COLS);
    refresh();
    previous = std::move(current);
  }
  endwin();
  return 0;
}

int show(const TopArguments& arguments) {
  std::vector<std::string> first = fetch_all(arguments.directory);
  if (first.empty()) {
    print_error(arguments.directory +
                ": no running process has a telemetry socket there; start one (" + program_name() +
                " dev), or give its 'runtime' directory with --dir");
    return 1;
  }
  if (arguments.json) {
    std::string text;
    for (const std::string& snapshot : first) text += (text.empty() ? "" : ",\n") + snapshot;
    std::printf("[%s]\n", text.c_str());
    return 0;
  }
  if (!arguments.once) return show_live(arguments);
  std::this_thread::sleep_for(std::chrono::duration<double>(arguments.interval));
  for (const std::string& text : render_top(first, fetch_all(arguments.directory))) {
    std::printf("%s\n", text.c_str());
  }
  return 0;
}

}  // namespace

std::vector<std::string> render_top(const std::vector<std::string>& previous,
                                    const std::vector<std::string>& current) {
  std::map<std::string, Json> before;
  for (const std::string& text : previous) {
    Json json = Json::parse(text);
    const std::string process = json["process"];
    before[process] = std::move(json);
  }
  std::vector<Interval> intervals;
  for (const std::string& text : current) {
    Interval interval{nullptr, Json::parse(text)};
    const auto found = before.find(interval.now["process"]);
    // A process started again has another pid, and counters that begin at zero.
    if (found != before.end() && found->second["pid"] == interval.now["pid"]) {
      interval.before = found->second;
    }
    intervals.push_back(std::move(interval));
  }
  std::vector<std::string> out;
  // This comes first because the screen may be too short for everything.
  for (const Interval& interval : intervals) render_health(interval, out);
  render_bottleneck(intervals, out);
  if (!out.empty()) out.push_back("");
  out.push_back(line("%-14s %-10s %4s %8s", "PROCESS", "", "CPU", "USEFUL"));
  for (const Interval& interval : intervals) render_cores(interval, out);
  out.push_back("");
  out.push_back(line("%-14s %-10s %4s %8s %12s %8s %10s %s", "NODE", "STAGE", "CPU", "USEFUL",
                     "ITEMS/S", "BATCH", "LONGEST us", "RINGS"));
  for (const Interval& interval : intervals) render_stages(interval, out);
  out.push_back("");
  out.push_back(line("%-14s %-20s %12s %9s %9s %9s %9s", "NODE", "HOP", "COUNT", "p50 us", "p99 us",
                     "p99.9 us", "max us"));
  for (const Interval& interval : intervals) render_latencies(interval, out);
  out.push_back("");
  for (const Interval& interval : intervals) render_disks(interval, out);
  if (!out.back().empty()) out.push_back("");
  out.push_back(line("%-14s %-10s %-28s %12s", "NODE", "STAGE", "DROPPED", "FRAMES"));
  for (const Interval& interval : intervals) render_drops(interval, out);
  return out;
}

void add_top_command(CLI::App& app, int& status) {
  CLI::App* command =
      app.add_subcommand("top", "Show live counters of the processes on this machine");
  auto arguments = std::make_shared<TopArguments>();
  arguments->directory = default_runtime_directory();
  command
      ->add_option("--dir", arguments->directory,
                   "Directory of the telemetry sockets ('runtime' in [process])")
      ->capture_default_str();
  command->add_option("--interval", arguments->interval, "Seconds between two readings")
      ->check(CLI::Range(0.1, 3'600.0))
      ->capture_default_str();
  command->add_flag("--once", arguments->once, "Print one screen as text and exit");
  command->add_flag("--json", arguments->json,
                    "Print the counters of every process as JSON and exit");
  command->callback([arguments, &status] { status = show(*arguments); });
}

}  // namespace annulus::tools
