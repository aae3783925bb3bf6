// What it costs that replicas write their state to their disks: the same load over logs of several
// lengths, the longest first, which takes all of it without a checkpoint. The shorter a log, the
// more often it wants one.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <memory>
#include <string>
#include <vector>

#include "perf/bench/experiment.h"
#include "perf/bench/workload.h"

namespace annulus::bench {
namespace {

struct CheckpointOptions {
  WorkloadOptions load;  // updates of 1 KiB, many at once
  std::vector<std::uint32_t> log_mb = {4'096, 2'048, 1'024, 512};
  std::uint32_t rounds = 3;
};

/// What one length of log came to.
struct CheckpointSeen {
  std::vector<Result> results;  // by round
  std::vector<double> throughput_ratios;
  std::vector<double> p99_ratios;
  std::vector<double> checkpoints;
  std::vector<double> bytes;  // that one of them wrote
};

struct Checkpoints {
  std::uint64_t done = 0;  // by all replicas
  std::uint64_t bytes = 0;
};
Checkpoints checkpoints(const dataplane::Registry& registry) {
  return {sum_of(registry, "checkpoint", "done"),
          sum_of(registry, "checkpoint_file", "bytes_written")};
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
  seen.checkpoints.push_back(done / options.replicas);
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
  if (!seen.bytes.empty()) note(result, "bytes_of_a_checkpoint", spread_of(seen.bytes));
  return result;
}

Status run(const CheckpointOptions& options, Report& report) {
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
      result.targets = {{"at least 94 % of the throughput without checkpoints",
                         "512 MB copied at 10 GB/s, and written beside three logs",
                         result.extra["throughput_ratio"] >= 0.94},
                        {"p99 at most 1.5 times that without", "a key class takes 0.2 ms to copy",
                         result.extra["p99_ratio"] <= 1.5}};
    }
    if (Status added = report.add(result); !added) return added;
  }
  return {};
}

}  // namespace

Experiment checkpoint_experiment() {
  const auto options = std::make_shared<CheckpointOptions>();
  WorkloadOptions& load = options->load;
  load.experiment = "checkpoint";
  load.durability = tools::Durability::kDisk;
  load.load.value_bytes = 1'024;
  load.load.keys = 480'000;
  load.seconds = 4;
  load.warmup = 1;
  load.deadline = 30 * kSecond;  // a busy host's disk may stand still for seconds
  return {"checkpoint",
          "full load over logs of several lengths: replicas write their state to disk the more "
          "often the shorter these are",
          "300 s, 13 GB of disk",
          [options](CLI::App& app) {
            app.add_option("--rounds", options->rounds, "each of all lengths")
                ->check(CLI::Range(1, 1'000))
                ->capture_default_str();
            app.add_option("--log-mb", options->log_mb,
                           "lengths of each acceptor's log; the first is what others are beside")
                ->delimiter(',')
                ->capture_default_str();
            app.add_option("--dir", options->load.directory, "where logs and checkpoints are")
                ->capture_default_str();
            app.add_option("--keys", options->load.load.keys, "records of 1 KiB")
                ->capture_default_str();
            app.add_option("--rate", options->load.load.rate,
                           "commands a second, open loop; 0: as many as there can be");
            app.add_option("--seconds", options->load.seconds, "measured")->capture_default_str();
          },
          [options](Report& report) { return run(*options, report); }};
}

}  // namespace annulus::bench
