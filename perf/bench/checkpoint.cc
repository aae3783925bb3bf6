// What it costs that replicas write their state to their disks: the same load over logs of several
// lengths, the longest first, which takes all of it without a checkpoint. The shorter a log, the
// more often it wants one. And how long one takes under that load, by the size of the state.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "perf/bench/experiment.h"
#include "perf/bench/plot.h"
#include "perf/bench/workload.h"

namespace annulus::bench {
namespace {

/// Records of 1 KiB in a state of 512 MB.
constexpr std::uint64_t kKeysOf512Mb = 480'000;

/// ICDCS'17, Table I: how long a checkpoint takes, and the commands that are logged meanwhile.
struct PaperCheckpoint {
  std::uint32_t mb;
  double seconds;
  double commands;
};
constexpr PaperCheckpoint kPaperCheckpoints[] = {{128, 3.77, 236e3},
                                                 {256, 7.55, 473e3},
                                                 {512, 15.09, 946e3},
                                                 {1'024, 30.19, 1'893e3},
                                                 {2'048, 60.38, 3'785e3}};

struct CheckpointOptions {
  std::string part = "all";
  WorkloadOptions load;  // updates of 1 KiB, many at once
  std::vector<std::uint32_t> log_mb = {12'288, 4'096, 2'048, 1'024, 512};
  std::vector<std::uint32_t> sizes_mb = {128, 256, 512, 1'024, 2'048};
  std::uint32_t sizes_log_mb = 1'024;
  std::string plot;
  std::uint32_t rounds = 3;
};

/// What one length of log came to.
struct CheckpointSeen {
  std::vector<Result> results;  // by round
  std::vector<double> throughput_ratios;
  std::vector<double> p99_ratios;
  std::vector<double> checkpoints;
  std::vector<double> intervals;  // seconds from one of a replica to its next
  std::vector<double> bytes;      // that one of them wrote
};

/// Of all replicas together.
struct Checkpoints {
  std::uint64_t begun = 0;
  std::uint64_t done = 0;
  std::uint64_t bytes = 0;
};
Checkpoints checkpoints(const dataplane::Registry& registry) {
  const CounterValues values(registry);
  return {values.sum("checkpoint", "begun"), values.sum("checkpoint", "done"),
          values.sum("checkpoint_file", "bytes_written")};
}

Status run_one(const WorkloadOptions& options, CheckpointSeen& seen) {
  auto made = Rig::create(options);
  if (!made) return made.error();
  Rig& rig = *made.value();
  if (auto loaded = rig.load(); !loaded) return loaded.error();
  const Checkpoints before = checkpoints(rig.cluster().registry());
  auto result = rig.measure(options.load.mix);
  if (!result) return result.error();
  const Checkpoints after = checkpoints(rig.cluster().registry());
  if (Status finished = rig.finish(result.value()); !finished) return finished;
  const auto done = static_cast<double>(after.done - before.done);
  // One that is under way at either end counts as half.
  const double each =
      (static_cast<double>(after.begun - before.begun) + done) / 2 / options.replicas;
  seen.checkpoints.push_back(each);
  if (each != 0) seen.intervals.push_back((options.warmup + options.seconds) / each);
  if (done != 0) seen.bytes.push_back(static_cast<double>(after.bytes - before.bytes) / done);
  seen.results.push_back(std::move(result).value());
  return {};
}

/// Beside the longest log of the same round.
void compare(const Result& longest, CheckpointSeen& seen) {
  const Result& result = seen.results.back();
  seen.throughput_ratios.push_back(result.per_second / longest.per_second);
  seen.p99_ratios.push_back(result.latency.p99_us / longest.latency.p99_us);
}

/// The round with the median rate, and what all of them say of checkpoints.
Result result_of(const CheckpointSeen& seen) {
  std::vector<const Result*> results;
  for (const Result& each : seen.results) results.push_back(&each);
  std::ranges::sort(results, {}, [](const Result* each) { return each->per_second; });
  Result result = *results[results.size() / 2];
  note(result, "throughput_ratio", spread_of(seen.throughput_ratios));
  note(result, "p99_ratio", spread_of(seen.p99_ratios));
  note(result, "checkpoints_of_a_replica", spread_of(seen.checkpoints));
  if (!seen.intervals.empty()) note(result, "interval_s", spread_of(seen.intervals));
  if (!seen.bytes.empty()) note(result, "bytes_of_a_checkpoint", spread_of(seen.bytes));
  return result;
}

Panel panel_of(const std::vector<CheckpointSeen>& seen) {
  Curve with{"shorter logs", {}};
  for (std::size_t i = 1; i < seen.size(); ++i) {
    if (seen[i].intervals.empty()) continue;
    with.points.emplace_back(spread_of(seen[i].intervals).median, result_of(seen[i]).per_second);
  }
  std::ranges::sort(with.points);
  const double longest = result_of(seen[0]).per_second;
  const double end = with.points.empty() ? 1 : with.points.back().first;
  const Curve without{"the longest log", {{0, longest}, {end, longest}}};
  return {
      "full load with checkpoints", "s between those of a replica", "commands/s", {without, with}};
}

Status run_intervals(const CheckpointOptions& options, Report& report) {
  std::vector<CheckpointSeen> seen(options.log_mb.size());
  for (std::uint32_t round = 0; round < options.rounds; ++round) {
    for (std::size_t i = 0; i < seen.size(); ++i) {
      WorkloadOptions one = options.load;
      one.log_mb = options.log_mb[i];
      one.label = "logs of " + std::to_string(one.log_mb) + " MB";
      if (Status ran = run_one(one, seen[i]); !ran) return ran;
      compare(seen[0].results.back(), seen[i]);
    }
  }
  for (std::size_t i = 0; i < seen.size(); ++i) {
    Result result = result_of(seen[i]);
    if (options.log_mb[i] == 1'024) {
      result.targets = {
          {"at least 94 % of the throughput without checkpoints",
           "512 MB copied at 10 GB/s, and written beside three logs",
           result.extra["throughput_ratio"] >= 0.94},
          {"p99 at most 1.5 times that without", "execution pauses while the whole state is copied",
           result.extra["p99_ratio"] <= 1.5}};
    }
    if (Status added = report.add(result); !added) return added;
  }
  return plot(options.plot, {panel_of(seen)});
}

/// Full load until as many checkpoints as there are replicas have begun and ended under it.
annulus::Result<Result> time_checkpoint(const WorkloadOptions& options) {
  auto made = Rig::create(options);
  if (!made) return made.error();
  Rig& rig = *made.value();
  const dataplane::Registry& registry = rig.cluster().registry();
  if (auto loaded = rig.load(); !loaded) return loaded.error();
  if (Status runs = rig.run(options.load.rate, nullptr); !runs) return runs.error();
  const Reading before = rig.reading();
  const std::uint64_t wanted = checkpoints(registry).begun + options.replicas;
  while (checkpoints(registry).done < wanted) {
    if (rig.reading().time - before.time > 300 * kSecond) {
      return Error{"the replicas wrote no checkpoint; check the free space in " +
                   options.directory};
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
  Result result = rig.result_of(rig.reading().since(before));
  const CounterValues values(registry);
  const auto mean = [&](const char* name) {
    return static_cast<double>(values.sum("checkpoint_file", name)) / options.replicas;
  };
  const double seconds = mean("write_ns") / 1e9;
  result.extra = {{"checkpoint_bytes", mean("room_used")},
                  {"checkpoint_s", seconds},
                  {"commands_meanwhile", seconds * result.per_second}};
  if (Status rests = rig.rest(); !rests) return rests.error();
  if (Status finished = rig.finish(result); !finished) return finished.error();
  return result;
}

Status run_sizes(const CheckpointOptions& options, Report& report) {
  for (const std::uint32_t mb : options.sizes_mb) {
    WorkloadOptions one = options.load;
    one.load.keys = kKeysOf512Mb * mb / 512;
    one.log_mb = options.sizes_log_mb;
    one.label = "state of " + std::to_string(mb) + " MB";
    auto result = time_checkpoint(one);
    if (!result) return result.error();
    for (const PaperCheckpoint& paper : kPaperCheckpoints) {
      if (paper.mb != mb) continue;
      result->extra["paper_checkpoint_s"] = paper.seconds;
      result->extra["paper_commands_meanwhile"] = paper.commands;
    }
    if (Status added = report.add(*result); !added) return added;
  }
  return {};
}

Status run(const CheckpointOptions& options, Report& report) {
  if (options.part != "sizes") {
    if (Status able = expect_plot(options.plot); !able) return able;
    if (Status ran = run_intervals(options, report); !ran) return ran;
  }
  return options.part == "intervals" ? Status{} : run_sizes(options, report);
}

}  // namespace

Experiment checkpoint_experiment() {
  const auto options = std::make_shared<CheckpointOptions>();
  WorkloadOptions& load = options->load;
  load.experiment = "checkpoint";
  load.durability = tools::Durability::kDisk;
  load.load.value_bytes = 1'024;
  load.load.keys = kKeysOf512Mb;
  load.seconds = 4;
  load.warmup = 1;
  load.deadline = 30 * kSecond;  // a busy host's disk may stand still for seconds
  return {"checkpoint",
          "Full load with several log sizes; the smaller the logs, the more often replicas write "
          "checkpoints",
          "10 min, 39 GB of disk",
          [options](CLI::App& app) {
            app.add_option("--part", options->part,
                           "Vary the log size (intervals), the state size (sizes), or both")
                ->check(CLI::IsMember({"all", "intervals", "sizes"}))
                ->capture_default_str();
            app.add_option("--sizes-mb", options->sizes_mb,
                           "State sizes in MiB whose checkpoints are timed")
                ->delimiter(',')
                ->check(CLI::Range(1, 80'000))
                ->capture_default_str();
            app.add_option("--sizes-log-mb", options->sizes_log_mb,
                           "Size of each log in MiB while the state size varies")
                ->check(CLI::Range(64, 1 << 20))
                ->capture_default_str();
            app.add_option("--plot", options->plot,
                           "Plot throughput against checkpoint interval to this PNG file");
            app.add_option("--rounds", options->rounds,
                           "Number of rounds; each runs every log size")
                ->check(CLI::Range(1, 1'000))
                ->capture_default_str();
            app.add_option("--log-mb", options->log_mb,
                           "Sizes of each acceptor's log in MiB; the first is the baseline")
                ->delimiter(',')
                ->capture_default_str();
            app.add_option("--dir", options->load.directory, "Directory for logs and checkpoints")
                ->capture_default_str();
            app.add_option("--keys", options->load.load.keys, "Number of keys, with 1 KiB values")
                ->capture_default_str();
            app.add_option("--rate", options->load.load.rate,
                           "Commands per second (open loop); 0 means as fast as possible");
            app.add_option("--seconds", options->load.seconds, "Seconds to measure")
                ->capture_default_str();
          },
          [options](Report& report) { return run(*options, report); }};
}

}  // namespace annulus::bench
