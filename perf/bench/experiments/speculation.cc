// `annulus bench speculation`: what clients gain when replicas execute commands before these are
// decided, and what that costs under full load. The gain comes from windows with and without
// speculation in one run (load/speculation_windows.h). Runs without any speculation are the
// control.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <array>
#include <cstdio>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/dpdk/dpdk.h"
#include "perf/bench/confidence.h"
#include "perf/bench/emulation/emulation_results.h"
#include "perf/bench/experiment.h"
#include "perf/bench/experiments/speculation_runs.h"
#include "perf/bench/plot.h"

namespace annulus::bench {
namespace {

/// Seven is the size of the paper's batches.
constexpr std::array kSpeculatedCommands{
    SpeculatedCommands{"ranges",
                       "ranges of 1,000",
                       ServiceKind::kBtree,
                       {.update = 0, .scan = 100},
                       {1, 3, 7, 14},
                       64,
                       "ranges-within"},
    SpeculatedCommands{"inserts",
                       "B-tree inserts and deletes",
                       ServiceKind::kBtree,
                       {.update = 50, .remove = 50},
                       {7, 32, 128, 256},
                       4'096,
                       "inserts"},
    SpeculatedCommands{
        "sets", "SETs", ServiceKind::kKv, {}, {7, 32, 128, 256}, 4'096, "updates-64"},
    SpeculatedCommands{
        "scripts", "scripts", ServiceKind::kKv, {}, {1, 3, 7, 32}, 512, "scripts", "EVAL"},
    SpeculatedCommands{"declared-scripts",
                       "scripts with declared keys",
                       ServiceKind::kKv,
                       {},
                       {1, 3, 7, 32},
                       512,
                       nullptr,
                       "EVAL_KEYS"},
};

struct SpeculationOptions {
  WorkloadOptions load = {.experiment = "speculation",
                          .load = {.keys = 500'000},
                          .log_mb = 512,
                          .seconds = 0.5,
                          .warmup = 0.1,
                          .deadline = 30 * kSecond};
  /// A replica has one worker, as in the paper.
  EmulationOptions point{.cores = 8,
                         .workers = 1,
                         .clients = 6,
                         .round_trip_us = 100,
                         .warmup_seconds = 0.05,
                         .round_seconds = 0.05,
                         .rounds = 1};
  std::vector<std::string> parts = {"emulated", "memory", "disk", "hub"};
  std::vector<std::string> commands;  // All of them run if it is empty.
  std::uint32_t delay_us = 50;
  std::uint32_t rounds = 3;
  std::shared_ptr<std::vector<Panel>> panels = std::make_shared<std::vector<Panel>>();
};

/// The runs of one kind of commands in one part, by round.
struct SpeculationRounds {
  Result described;  // It has the label and the conditions.
  std::vector<SpeculationRun> with;
  std::vector<SpeculationRun> without;
};

/// How a figure of all cycles compares with their second windows.
struct WindowComparison {
  double first_us = 0;
  double second_us = 0;
  double gain_percent = 0;
  Interval interval;
  std::size_t cycles = 0;
};

WindowComparison compare_windows(const std::vector<SpeculationRun>& rounds, std::size_t batch,
                                 Nanos TrialCycles::Cycle::*figure = &TrialCycles::Cycle::first) {
  std::vector<TrialCycles::Cycle> cycles;
  for (const SpeculationRun& run : rounds) {
    std::ranges::copy(run.cycles[batch].all(), std::back_inserter(cycles));
  }
  if (cycles.empty()) return {};
  std::vector<double> gains;
  gains.reserve(cycles.size());
  for (const TrialCycles::Cycle& cycle : cycles) {
    gains.push_back(100 *
                    (1 - static_cast<double>(cycle.*figure) / static_cast<double>(cycle.second)));
  }
  return {spread_of(cycles, figure).median / kMicrosecond,
          spread_of(cycles, &TrialCycles::Cycle::second).median / kMicrosecond,
          spread_of(gains).median, median_interval(gains), cycles.size()};
}

void note_gain(Result& result, const std::string& name, const WindowComparison& windows) {
  result.extra[name] = windows.gain_percent;
  result.extra[name + "_low"] = windows.interval.low;
  result.extra[name + "_high"] = windows.interval.high;
  std::printf(" %6.1f (%5.1f to %5.1f)", windows.gain_percent, windows.interval.low,
              windows.interval.high);
}

Status report_batch(const SpeculationOptions& options, const SpeculationRounds& rounds,
                    std::size_t batch, std::uint32_t commands, Report& report) {
  const WindowComparison measured = compare_windows(rounds.with, batch);
  const WindowComparison control = compare_windows(rounds.without, batch);
  if (measured.cycles == 0 || control.cycles == 0) {
    std::printf("%6u  too few batches were answered; raise --seconds\n", commands);
    return {};
  }
  Result result = rounds.described;
  result.label += ", " + std::to_string(commands) + " in a batch";
  result.config["batch"] = std::to_string(commands);
  result.per_second = commands * 1e6 / measured.first_us;
  result.extra["with_speculation_us"] = measured.first_us;
  result.extra["without_speculation_us"] = measured.second_us;
  result.extra["cycles_compared"] = static_cast<double>(measured.cycles);
  std::printf("%6u %9.0f %9.0f", commands, measured.second_us, measured.first_us);
  note_gain(result, "response_time_cut_percent", measured);
  note_gain(result, "control_percent", control);
  note_gain(result, "default_cut_percent",
            compare_windows(rounds.with, batch, &TrialCycles::Cycle::whole));
  note_gain(result, "default_control_percent",
            compare_windows(rounds.without, batch, &TrialCycles::Cycle::whole));
  std::printf(" %7zu\n", measured.cycles);
  const Panel panel{rounds.described.label, "commands in a batch", "response time, us", {}};
  add_point(*options.panels, panel, "without speculation", commands, measured.second_us);
  add_point(*options.panels, panel, "with speculation", commands, measured.first_us);
  return report.record(result);
}

Status report_full_load(const SpeculationRounds& rounds, Report& report) {
  std::vector<double> ratios;
  for (std::size_t i = 0; i < rounds.with.size(); ++i) {
    const double without = rounds.without[i].full_load_per_second;
    if (without != 0) ratios.push_back(rounds.with[i].full_load_per_second / without);
  }
  if (ratios.empty()) return {};
  const Spread ratio = spread_of(std::move(ratios));
  Result result = rounds.described;
  result.label += ", full load";
  result.per_second = spread_of(rounds.with, &SpeculationRun::full_load_per_second).median;
  note(result, "throughput_to_without", ratio);
  std::printf("Under full load it has %.2f (%.2f to %.2f) of the throughput without.\n",
              ratio.median, ratio.least, ratio.most);
  std::fflush(stdout);
  return report.record(result);
}

/// Ordering waits for the disks in every part but the one in memory.
WorkloadOptions speculation_workload(const SpeculationOptions& options, const std::string& part) {
  WorkloadOptions workload = options.load;
  if (part != "memory") workload.durability = tools::Durability::kDisk;
  if (part == "hub") workload.transport = "memif";
  workload.label = part == "emulated" ? "emulated"
                   : part == "memory" ? "in memory"
                   : part == "disk"
                       ? "logs on disk"
                       : "DPDK with " + std::to_string(options.delay_us) + " us at the hub";
  return workload;
}

Status compare_speculation(const SpeculationOptions& options, const std::string& part,
                           const SpeculatedCommands& commands, Report& report) {
  WorkloadOptions workload = speculation_workload(options, part);
  const bool is_emulated = part == "emulated";
  SpeculationRounds rounds;
  rounds.described = {.experiment = workload.experiment,
                      .label = commands.label + (", " + workload.label),
                      .config = is_emulated ? emulated_result(options.point, {}).config
                                            : describe(workload, commands.mix),
                      .has_latency = false,
                      .hashes_compared = true,
                      .state_hashes_equal = true};
  rounds.described.config["reads"] = "ordered";
  for (std::uint32_t run = 0; run < 2 * options.rounds; ++run) {
    workload.speculation = (run + run / 2) % 2 == 0;  // Each goes first in turn.
    const auto done = is_emulated ? run_emulated_speculation(workload, commands, options.point)
                                  : run_real_speculation(workload, commands, options.delay_us);
    if (!done) return Error{rounds.described.label + ": " + done.error().message};
    (workload.speculation ? rounds.with : rounds.without).push_back(*done);
  }
  std::printf("\n%s\n%6s %9s %9s %23s %23s %23s %23s %7s\n", rounds.described.label.c_str(),
              "batch", "without", "with", "time saved, %", "its control, %", "by default, %",
              "its control, %", "cycles");
  for (std::size_t i = 0; i < commands.batches.size(); ++i) {
    Status kept = report_batch(options, rounds, i, commands.batches[i], report);
    if (!kept) return kept;
  }
  return report_full_load(rounds, report);
}

Status run_speculation_parts(const SpeculationOptions& options, Report& report) {
  std::printf(
      "batch          its commands; the client waits for all replies before it sends the next\n"
      "without, with  the usual response time of a batch in us, by whether it was speculated\n"
      "time saved     the median of all cycles, with its 95 %% confidence interval if there are "
      "%zu\n"
      "by default     the time saved in whole cycles, which mostly follow the replicas' trial\n"
      "its control    the same comparison in runs that never speculate\n"
      "verified       every reply, and the replicas' states at the end of each run\n"
      "By default, replicas speculate writes only if the logs are on disk.\n",
      kConfidentRoundsMin);
  for (const std::string& part : options.parts) {
    if ((part == "hub" || part == "emulated") && !dataplane::built_with_dpdk()) {
      std::printf("\nskipped the part %s: this program was built without DPDK\n", part.c_str());
      continue;
    }
    if (part == "emulated") print_conditions(options.point);
    for (const SpeculatedCommands& commands : kSpeculatedCommands) {
      const bool is_wanted =
          options.commands.empty() || std::ranges::count(options.commands, commands.name) != 0;
      if (!is_wanted || (part == "emulated" && commands.emulated_load == nullptr)) continue;
      if (Status done = compare_speculation(options, part, commands, report); !done) return done;
    }
  }
  return {};
}

void add_speculation_options(CLI::App& app, SpeculationOptions& options) {
  WorkloadOptions& workload = options.load;
  app.add_option("--part", options.parts,
                 "What ordering waits for: an emulated network, nothing (memory), logs on disk, or "
                 "also a DPDK hub that delays every frame")
      ->delimiter(',')
      ->check(CLI::IsMember({"emulated", "memory", "disk", "hub"}));
  std::vector<std::string> names;
  names.reserve(kSpeculatedCommands.size());
  for (const SpeculatedCommands& commands : kSpeculatedCommands) names.emplace_back(commands.name);
  app.add_option("--commands", options.commands, "Run only these kinds of commands")
      ->delimiter(',')
      ->check(CLI::IsMember(names));
  app.add_option("--delay-us", options.delay_us, "Delay of every frame at the hub in microseconds")
      ->check(CLI::Range(0, 10'000));
  app.add_option("--round-trip-us", options.point.round_trip_us,
                 "Round trip between two emulated machines")
      ->check(CLI::Range(0.0, 10'000.0));
  add_rounds_option(app, options.rounds);
  app.add_option("--keys", workload.load.keys, "Number of keys")
      ->check(CLI::Range(2'000, 100'000'000));
  app.add_option("--dir", workload.directory, "Directory for the acceptors' logs");
  app.add_option("--log-mb", workload.log_mb, "Size of each acceptor's log in MiB")
      ->check(CLI::Range(64, 1 << 20));
  app.add_option("--seconds", workload.seconds, "Seconds to measure for each run and load");
  app.add_option("--warmup", workload.warmup, "Seconds of warm-up before measuring");
}

}  // namespace

Experiment speculation_experiment() {
  const auto options = std::make_shared<SpeculationOptions>();
  return with_plot(
      {"speculation",
       "Compare response time and throughput with and without speculation, for ranges, B-tree "
       "inserts, SETs and scripts: emulated, in memory, with logs on disk, and over DPDK with a "
       "delay",
       "12 min", [options](CLI::App& app) { add_speculation_options(app, *options); },
       [options](Report& report) { return run_speculation_parts(*options, report); }},
      options->panels);
}

}  // namespace annulus::bench
