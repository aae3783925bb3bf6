// `annulus bench speculation`: what clients gain when replicas execute commands before these are
// decided, and what it costs under full load. The variants take turns, so that the machine disturbs
// them alike.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>
#include <memory>
#include <string>
#include <vector>

#include <array>
#include "dataplane/dpdk/dpdk.h"
#include "perf/bench/confidence.h"
#include "perf/bench/experiment.h"
#include "perf/bench/experiments/workload.h"
#include "perf/bench/harness/forked.h"
#include "perf/bench/plot.h"
#include "tools/cli/dev/local_servers.h"
#include "tools/cli/hub/hub_control.h"

namespace annulus::bench {
namespace {

constexpr std::size_t kSpeculationLoads = 4;
/// How many commands are outstanding in each load.
using SpeculationLoads = std::array<std::uint32_t, kSpeculationLoads>;

struct SpeculationFigures {
  double per_second = 0;
  LatencyFigures latency;
  /// Shares of all executions: those that preceded their decision and were confirmed by it, and
  /// writes that were undone.
  double speculated_share = 0;
  double rolled_back_share = 0;
};
using SpeculationRun = std::array<SpeculationFigures, kSpeculationLoads>;

/// A stalled machine may complete no command in a short measurement. It is then repeated.
annulus::Result<SpeculationFigures> measure_load(Rig& rig, std::uint32_t outstanding) {
  constexpr std::uint32_t kAttempts = 20;
  for (std::uint32_t attempt = 0; attempt < kAttempts; ++attempt) {
    const auto counted = rig.count(0, outstanding);
    if (!counted) return counted.error();
    if (counted->commands == 0) continue;
    const auto executed = static_cast<double>(std::max<std::uint64_t>(counted->executed, 1));
    return SpeculationFigures{
        .per_second =
            1e9 * static_cast<double>(counted->commands) / static_cast<double>(counted->time),
        .latency = latency_figures(counted->latency),
        .speculated_share = static_cast<double>(counted->answered_early) / executed,
        .rolled_back_share = static_cast<double>(counted->rolled_back) / executed};
  }
  return Error{"no command completed while it was measured; give it more --seconds"};
}

/// Over memif, the hub delays every frame by `delay_us`.
Status measure_loads(const WorkloadOptions& options, std::uint32_t delay_us,
                     const SpeculationLoads& loads, SpeculationRun& figures) {
  const auto made = Rig::create(options);
  if (!made) return made.error();
  Rig& rig = *made.value();
  if (options.transport == "memif") {
    const std::string delay = " " + std::to_string(delay_us);
    const auto told = tools::tell_hub(rig.servers().directory() + "/hub", "delay" + delay + delay);
    if (!told) return told.error();
  }
  for (std::size_t i = 0; i < loads.size(); ++i) {
    const auto measured = measure_load(rig, loads[i]);
    if (!measured) return measured.error();
    figures[i] = measured.value();
    if (!options.speculation && figures[i].speculated_share != 0) {
      return Error{"replicas speculated although speculation is off; this is a bug"};
    }
  }
  return rig.finish();
}

constexpr double kCutWantedPercent = 16.2;  // of the response time, as DSN'11 reports
constexpr double kThroughputWanted = 0.99;  // under full load, of that without speculation
constexpr std::size_t kFullLoad = kSpeculationLoads - 1;

struct SpeculationOptions {
  WorkloadOptions load = {.experiment = "speculation",
                          .load = {.keys = 200'000},
                          .log_mb = 512,
                          .seconds = 0.4,
                          .warmup = 0.2,
                          .deadline = 30 * kSecond};
  std::vector<std::string> parts = {"memory", "disk", "hub"};
  std::vector<std::string> commands;  // All of them run if it is empty.
  std::uint32_t delay_us = 50;
  std::uint32_t rounds = 9;
  std::shared_ptr<std::vector<Panel>> panels = std::make_shared<std::vector<Panel>>();
};

struct SpeculatedCommands {
  const char* name;
  const char* label;
  ServiceKind service;
  Mix mix;
  std::uint32_t batch;
  SpeculationLoads loads;
  const char* script_command = nullptr;
};
/// In the loads of writes except the last, the outstanding commands travel as one batch. Seven is
/// the size of the paper's batches.
constexpr SpeculatedCommands kSpeculatedCommands[] = {
    {"ranges",
     "ranges of 1,000",
     ServiceKind::kBtree,
     {.update = 0, .scan = 100},
     7,
     {1, 4, 16, 64}},
    {"inserts",
     "B-tree inserts and deletes",
     ServiceKind::kBtree,
     {.update = 50, .remove = 50},
     256,
     {7, 64, 256, 4'096}},
    {"sets", "SETs", ServiceKind::kKv, {}, 256, {7, 64, 256, 4'096}},
    {"scripts", "scripts", ServiceKind::kKv, {}, 32, {1, 7, 32, 512}, "EVAL"},
    {"declared-scripts",
     "scripts with declared keys",
     ServiceKind::kKv,
     {},
     32,
     {1, 7, 32, 512},
     "EVAL_KEYS"},
};

/// One configuration of the cluster, and what it did in each round.
struct SpeculationVariant {
  std::string name;
  WorkloadOptions workload;
  std::vector<SpeculationRun> rounds = {};
};

/// The variants with speculation are compared with the first one. Reads by index, which are never
/// speculated, and an unreplicated server are shown only in memory.
std::vector<SpeculationVariant> speculation_variants(WorkloadOptions workload, bool is_in_memory) {
  workload.speculation = false;
  workload.speculate_writes = "off";
  std::vector<SpeculationVariant> variants{{"ordered", workload}};
  for (const char* setting : {"on", "auto"}) {
    variants.push_back({std::string("ordered, speculation ") + setting, workload});
    variants.back().workload.speculation = true;
    variants.back().workload.speculate_writes = setting;
  }
  if (!is_in_memory) return variants;
  if (workload.load.mix.scan != 0) {
    variants.push_back({"by index", workload});
    variants.back().workload.reads = "index";
  }
  variants.push_back({"one replica by itself", workload});
  variants.back().workload.mode = tools::Mode::kClientServer;
  return variants;
}

Result speculation_result(const SpeculationVariant& variant, std::size_t load,
                          std::uint32_t outstanding) {
  const auto median = [&](auto figure) {
    return spread_of(variant.rounds, [&](const auto& round) { return figure(round[load]); }).median;
  };
  const WorkloadOptions& workload = variant.workload;
  Result result;
  result.experiment = workload.experiment;
  result.label =
      workload.label + ", " + std::to_string(outstanding) + " outstanding, " + variant.name;
  result.config = describe(workload, workload.load.mix);
  result.config["outstanding"] = std::to_string(outstanding);
  result.per_second = median([](const auto& f) { return f.per_second; });
  result.latency = {median([](const auto& f) { return f.latency.p50_us; }),
                    median([](const auto& f) { return f.latency.p99_us; }),
                    median([](const auto& f) { return f.latency.p999_us; }),
                    median([](const auto& f) { return f.latency.max_us; })};
  result.extra["speculated_percent"] =
      100 * median([](const auto& f) { return f.speculated_share; });
  result.extra["rolled_back_percent"] =
      100 * median([](const auto& f) { return f.rolled_back_share; });
  // A run fails if the states differ.
  result.hashes_compared = result.state_hashes_equal = workload.mode == tools::Mode::kSmr;
  return result;
}

/// Compares runs of the same round, and prints the rest of the table's row.
void compare_speculation(const SpeculationVariant& with, const SpeculationVariant& without,
                         std::size_t load, Result& result) {
  std::vector<double> cuts;
  std::vector<double> throughputs;
  for (std::size_t round = 0; round < with.rounds.size(); ++round) {
    const SpeculationFigures& its = with.rounds[round][load];
    const SpeculationFigures& base = without.rounds[round][load];
    cuts.push_back(100 * (1 - its.latency.p50_us / base.latency.p50_us));
    throughputs.push_back(its.per_second / base.per_second);
  }
  const Interval cut_interval = median_interval(cuts);
  const Interval throughput_interval = median_interval(throughputs);
  result.extra["response_time_cut_percent_low"] = cut_interval.low;
  result.extra["response_time_cut_percent_high"] = cut_interval.high;
  result.extra["throughput_to_without_low"] = throughput_interval.low;
  result.extra["throughput_to_without_high"] = throughput_interval.high;
  const Spread cut = spread_of(std::move(cuts));
  const Spread throughput = spread_of(std::move(throughputs));
  note(result, "response_time_cut_percent", cut);
  note(result, "p50_to_without", {1 - cut.most / 100, 1 - cut.median / 100, 1 - cut.least / 100});
  note(result, "throughput_to_without", throughput);
  if (load == kFullLoad) {
    result.targets = {{"at least 99 % of the throughput under full load", "only idle time is used",
                       throughput.median >= kThroughputWanted}};
  } else {
    result.targets = {{"response time cut by 16.2 % or more", "what DSN'11 reports",
                       cut.median >= kCutWantedPercent}};
  }
  std::printf(" %8.0f %6.1f (%4.0f, %3.0f) %5.2f (%4.2f, %4.2f)",
              result.extra["speculated_percent"], cut.median, cut_interval.low, cut_interval.high,
              throughput.median, throughput_interval.low, throughput_interval.high);
}

Status report_speculation(const SpeculationOptions& options, const SpeculationLoads& loads,
                          const std::vector<SpeculationVariant>& variants, Report& report) {
  const std::string& label = variants.front().workload.label;
  std::printf("\n%s\n%9s %-26s %10s %10s %8s %18s %18s\n", label.c_str(), "in flight", "",
              "median, us", "commands/s", "early, %", "time saved, %", "throughput ratio");
  for (std::size_t load = 0; load < loads.size(); ++load) {
    for (const SpeculationVariant& variant : variants) {
      Result result = speculation_result(variant, load, loads[load]);
      std::printf("%9u %-26s %10.1f %10.0f", loads[load], variant.name.c_str(),
                  result.latency.p50_us, result.per_second);
      if (variant.workload.speculation)
        compare_speculation(variant, variants.front(), load, result);
      std::printf("\n");
      if (Status recorded = report.record(result); !recorded) return recorded;
      if (load == kFullLoad) continue;
      add_point(*options.panels, {label, "commands outstanding", "median response time, us", {}},
                variant.name, loads[load], result.latency.p50_us);
    }
  }
  std::fflush(stdout);
  return {};
}

Status compare_variants(const SpeculationOptions& options, const std::string& part,
                        const SpeculatedCommands& commands, Report& report) {
  WorkloadOptions workload = options.load;
  workload.load.service = commands.service;
  workload.load.mix = commands.mix;
  workload.load.script_command = commands.script_command;
  workload.batch = commands.batch;
  workload.label = commands.label;
  if (part == "disk") {
    workload.durability = tools::Durability::kDisk;
    workload.label += ", logs on disk";
  } else if (part == "hub") {
    workload.transport = "memif";
    workload.label += ", DPDK with " + std::to_string(options.delay_us) + " us at the hub";
  } else {
    workload.label += ", in memory";
  }
  std::vector<SpeculationVariant> variants = speculation_variants(workload, part == "memory");
  for (std::uint32_t round = 0; round < options.rounds; ++round) {
    for (std::size_t i = 0; i < variants.size(); ++i) {
      SpeculationVariant& variant = variants[round % 2 == 0 ? i : variants.size() - 1 - i];
      SpeculationRun& figures = variant.rounds.emplace_back();
      const Status run = run_forked(
          [&] {
            return measure_loads(variant.workload, options.delay_us, commands.loads, figures);
          },
          &figures);
      if (!run) return Error{workload.label + ", " + variant.name + ": " + run.error().message};
    }
  }
  return report_speculation(options, commands.loads, variants, report);
}

Status run_speculation_parts(const SpeculationOptions& options, Report& report) {
  std::printf(
      "in flight         commands outstanding; the last number of each table is full load\n"
      "median            the median response time\n"
      "early             the share of executions that preceded their decision\n"
      "time saved        by how much speculation shortens the median response time\n"
      "throughput ratio  with speculation, relative to that without\n"
      "rounds            %u; figures are medians, with their %s in parentheses\n"
      "verified          every reply, and the replicas' states at the end of each run\n",
      options.rounds, options.rounds >= kConfidentRoundsMin ? "95 % confidence interval" : "range");
  for (const std::string& part : options.parts) {
    if (part == "hub" && !dataplane::built_with_dpdk()) {
      std::printf("\nskipped the hub: this program was built without DPDK\n");
      continue;
    }
    for (const SpeculatedCommands& commands : kSpeculatedCommands) {
      if (!options.commands.empty() && std::ranges::count(options.commands, commands.name) == 0) {
        continue;
      }
      if (Status done = compare_variants(options, part, commands, report); !done) return done;
    }
  }
  return {};
}

void add_speculation_options(CLI::App& app, SpeculationOptions& options) {
  WorkloadOptions& workload = options.load;
  app.add_option("--part", options.parts,
                 "What ordering waits for: nothing (memory), logs on disk, or a DPDK hub that "
                 "delays every frame")
      ->delimiter(',')
      ->check(CLI::IsMember({"memory", "disk", "hub"}));
  std::vector<std::string> names;
  for (const SpeculatedCommands& commands : kSpeculatedCommands) names.emplace_back(commands.name);
  app.add_option("--commands", options.commands, "Run only these kinds of commands")
      ->delimiter(',')
      ->check(CLI::IsMember(names));
  app.add_option("--delay-us", options.delay_us, "Delay of every frame at the hub in microseconds")
      ->check(CLI::Range(0, 10'000));
  add_rounds_option(app, options.rounds);
  app.add_option("--keys", workload.load.keys, "Number of keys")
      ->check(CLI::Range(2'000, 100'000'000));
  app.add_option("--dir", workload.directory, "Directory for the acceptors' logs");
  app.add_option("--log-mb", workload.log_mb, "Size of each acceptor's log in MiB")
      ->check(CLI::Range(64, 1 << 20));
  app.add_option("--seconds", workload.seconds, "Seconds to measure for each variant and load");
  app.add_option("--warmup", workload.warmup, "Seconds of warm-up before measuring");
}

}  // namespace

Experiment speculation_experiment() {
  const auto options = std::make_shared<SpeculationOptions>();
  return with_plot(
      {"speculation",
       "Compare response time and throughput with and without speculation, for ranges, B-tree "
       "inserts, SETs and scripts: in memory, with logs on disk, and over DPDK with a delay",
       "40 min", [options](CLI::App& app) { add_speculation_options(app, *options); },
       [options](Report& report) { return run_speculation_parts(*options, report); }},
      options->panels);
}

}  // namespace annulus::bench
