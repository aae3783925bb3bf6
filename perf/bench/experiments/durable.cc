// Durable acceptors beside acceptors in memory, and both beside the disk itself. They take turns,
// so that what the machine does to one it does to the others.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <memory>
#include <tuple>
#include <vector>

#include "perf/bench/experiment.h"
#include "perf/bench/experiments/workload.h"
#include "perf/bench/harness/disk_probe.h"

namespace annulus::bench {
namespace {

struct DurableOptions {
  WorkloadOptions load;  // updates of 1 KiB, many at once
  WorkloadOptions idle;  // one at a time
  std::uint32_t rounds = 3;
};

/// What one round measured.
struct DurableRound {
  DiskFigures disk;
  Result memory;
  Result durable;
  Result memory_idle;
  Result durable_idle;

  double ratio() const { return durable.per_second / memory.per_second; }
  /// Of all logs, blocks as they were written.
  double log_rate() const { return durable.extra.at("log_bytes_per_second"); }
  double logs_share() const { return log_rate() / disk.group_bytes_per_second; }
  double disk_share() const { return log_rate() / disk.bytes_per_second; }
  double added_us() const { return durable_idle.latency.p50_us - memory_idle.latency.p50_us; }
  double added_syncs() const { return added_us() / disk.sync_p50_us; }
  double added_majorities() const { return added_us() / disk.majority_p50_us; }
};

annulus::Result<Result> run_with(const WorkloadOptions& options, tools::Durability durability) {
  WorkloadOptions one = options;
  one.durability = durability;
  one.label += durability == tools::Durability::kDisk ? "disk" : "memory";
  return run_workload(one);
}

/// What all records take, and what the disk can write in the time that there is load: a log that is
/// larger only takes longer to be filled with zeros, and one that is full takes no commands.
std::uint32_t log_mb(const WorkloadOptions& load, const DiskFigures& disk) {
  const std::uint64_t records = load.load.keys * (load.load.key_bytes + load.load.value_bytes + 64);
  const double seconds = load.warmup + load.seconds + 0.5;
  const double written = seconds * disk.bytes_per_second / load.acceptors;
  return 64 + static_cast<std::uint32_t>((static_cast<double>(records) + written) * 1.25 / 1e6);
}

annulus::Result<DurableRound> run_round(const DurableOptions& options) {
  DurableRound round;
  auto disk = probe_disk(options.load.directory, options.load.acceptors);
  if (!disk) return disk.error();
  round.disk = disk.value();
  WorkloadOptions load = options.load;
  if (load.log_mb == 0) load.log_mb = log_mb(load, round.disk);
  for (const auto& [workload, memory, durable] :
       {std::tuple{load, &round.memory, &round.durable},
        {options.idle, &round.memory_idle, &round.durable_idle}}) {
    auto in_memory = run_with(workload, tools::Durability::kMemory);
    if (!in_memory) return in_memory.error();
    *memory = *in_memory;
    auto on_disk = run_with(workload, tools::Durability::kDisk);
    if (!on_disk) return on_disk.error();
    *durable = *on_disk;
  }
  return round;
}

/// Returns the result of the middle round, with the median of all rates.
Result median_of(std::vector<DurableRound> rounds, Result DurableRound::*which) {
  std::ranges::sort(rounds, {}, [which](const DurableRound& r) { return (r.*which).per_second; });
  Result result = rounds[rounds.size() / 2].*which;
  result.per_second =
      spread_of(rounds, [which](const DurableRound& r) { return (r.*which).per_second; }).median;
  return result;
}

Status report_disk(const std::vector<DurableRound>& rounds, Report& report) {
  std::vector<DiskFigures> disks;
  for (const DurableRound& round : rounds) disks.push_back(round.disk);
  Result result;
  result.experiment = "durable";
  result.label = "the disk by itself";
  result.unit = "B/s";
  result.has_latency = false;
  const auto rate = spread_of(disks, &DiskFigures::bytes_per_second);
  result.per_second = rate.median;
  note(result, "bytes_per_second", rate);
  note(result, "sync_p50_us", spread_of(disks, &DiskFigures::sync_p50_us));
  note(result, "sync_p99_us", spread_of(disks, &DiskFigures::sync_p99_us));
  note(result, "logs_bytes_per_second", spread_of(disks, &DiskFigures::group_bytes_per_second));
  note(result, "majority_p50_us", spread_of(disks, &DiskFigures::majority_p50_us));
  return report.add(result);
}

Status report_load(const std::vector<DurableRound>& rounds, Report& report) {
  if (Status added = report.add(median_of(rounds, &DurableRound::memory)); !added) return added;
  Result result = median_of(rounds, &DurableRound::durable);
  const Spread ratio = spread_of(rounds, &DurableRound::ratio);
  const Spread share = spread_of(rounds, &DurableRound::disk_share);
  note(result, "ratio_to_memory", ratio);
  note(result, "share_of_disk", share);
  note(result, "share_of_logs_alone", spread_of(rounds, &DurableRound::logs_share));
  note(result, "log_bytes_per_second", spread_of(rounds, &DurableRound::log_rate));
  result.targets.push_back(
      {"70 % of memory or, over all logs, 80 % of the disk, whichever is lower",
       "a group of 4 batches is written while the next is gathered: the disk or the cores limit",
       ratio.median >= 0.7 || share.median >= 0.8});
  return report.add(result);
}

Status report_idle(const std::vector<DurableRound>& rounds, Report& report) {
  if (Status added = report.add(median_of(rounds, &DurableRound::memory_idle)); !added)
    return added;
  Result result = median_of(rounds, &DurableRound::durable_idle);
  const Spread syncs = spread_of(rounds, &DurableRound::added_syncs);
  note(result, "added_p50_us", spread_of(rounds, &DurableRound::added_us));
  note(result, "added_in_syncs", syncs);
  note(result, "added_in_majorities", spread_of(rounds, &DurableRound::added_majorities));
  result.targets.push_back({"median added latency at idle at most 1.5x one sync",
                            "all acceptors write when the proposal arrives, at once: 1.0-1.2",
                            syncs.median <= 1.5});
  return report.add(result);
}

Status run_durable(const DurableOptions& options, Report& report) {
  std::vector<DurableRound> rounds;
  for (std::uint32_t i = 0; i < options.rounds; ++i) {
    auto round = run_round(options);
    if (!round) return round.error();
    rounds.push_back(std::move(round).value());
  }
  if (Status added = report_disk(rounds, report); !added) return added;
  if (Status added = report_load(rounds, report); !added) return added;
  return report_idle(rounds, report);
}

}  // namespace

Experiment durable_experiment() {
  const auto options = std::make_shared<DurableOptions>();
  WorkloadOptions& load = options->load;
  load.experiment = "durable";
  load.label = "batch 50 x 1 KiB, ";
  load.load.value_bytes = 1'024;
  load.load.keys = 100'000;
  load.seconds = 1;
  load.warmup = 0.5;
  load.log_mb = 0;
  // A busy host's disk has been seen to stand still for seconds. That is to show as latency.
  load.deadline = options->idle.deadline = 30 * kSecond;
  WorkloadOptions& idle = options->idle;
  idle.experiment = "durable";
  idle.label = "one at a time, ";
  idle.load.clients = idle.load.window = 1;
  idle.load.keys = 1'000;
  idle.log_mb = 256;
  idle.seconds = 1;
  idle.warmup = 0.3;
  idle.separate_stalls = true;
  return {
      "durable",
      "Compare acceptors on disk with acceptors in memory and with the raw disk, under load and "
      "idle",
      "90 s",
      [options](CLI::App& app) {
        add_rounds_option(app, options->rounds);
        app.add_option("--dir", options->load.directory,
                       "Directory for the logs and the disk probe's file");
        app.add_option(
            "--log-mb", options->load.log_mb,
            "Size of each acceptor's log in MiB under load; 0 sizes it from the disk's speed");
        app.add_option("--keys", options->load.load.keys, "Number of keys");
        app.add_option("--seconds", options->load.seconds,
                       "Seconds of load to measure in each round");
        app.add_option("--warmup", options->load.warmup, "Seconds of warm-up before measuring");
      },
      [options](Report& report) {
        options->idle.directory = options->load.directory;
        return run_durable(*options, report);
      }};
}

}  // namespace annulus::bench
