// What checkpoints cost under steady updates of 1 KiB: throughput and latency beside the same
// cluster with checkpoints switched off, the bytes that a replica writes for each byte of payload,
// and whether a large state runs on short logs without back-pressure.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <array>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "perf/bench/experiment.h"
#include "perf/bench/experiments/workload.h"
#include "perf/bench/plot.h"

namespace annulus::bench {
namespace {

/// Records of 1 KiB in a state of 512 MB.
constexpr std::uint64_t kKeysOf512Mb = 480'000;
/// The coordinator's counters are compared at this interval to find back-pressure.
constexpr std::chrono::milliseconds kSampleInterval{10};

struct CheckpointOptions {
  std::string part = "all";
  WorkloadOptions load;
  std::vector<std::uint32_t> log_mb = {6'144};
  std::vector<std::uint32_t> sizes_mb = {512};
  std::uint32_t sizes_log_mb = 256;
  std::uint32_t large_mb = 4'096;
  double turnover = 3;  // how many times the size of the state is written while bytes are counted
  std::string plot;
  std::uint32_t rounds = 5;
};

/// How often commands were paced or refused because the logs were short of room.
annulus::Result<std::uint64_t> times_held_back(Rig& rig) {
  const CounterValues values(rig.cluster().registry());
  const auto paced = values.most("coordinator", "log_paced");
  if (!paced) return paced;
  return values.sum("coordinator", "log_paced") + values.sum("coordinator", "refused");
}

annulus::Result<Result> measure_once(const WorkloadOptions& options) {
  auto made = Rig::create(options);
  if (!made) return made.error();
  Rig& rig = *made.value();
  auto result = rig.measure(options.load.mix);
  const CounterValues values(rig.cluster().registry());
  if (!options.checkpoints && values.sum("coordinator", "log_paced") != 0) {
    return Error{
        "without checkpoints the logs are never trimmed, and they became too full for this run; "
        "raise --log-mb, or lower --seconds"};
  }
  if (!result) return result;
  if (options.checkpoints) {
    const auto done = values.most("checkpoint", "done");
    if (!done) return done.error();
    result->extra["checkpoints_of_a_replica"] = static_cast<double>(*done);
  }
  if (Status finished = rig.finish(*result); !finished) return finished.error();
  if (!result->state_hashes_equal) return Error{"the replicas differ, which is a bug"};
  return result;
}

/// The round with the median rate, with the spread of all rounds.
Result median_round(std::vector<Result> rounds) {
  std::ranges::sort(rounds, {}, &Result::per_second);
  Result result = rounds[rounds.size() / 2];
  result.config["rounds"] = std::to_string(rounds.size());
  note(result, "per_second", spread_of(rounds, &Result::per_second));
  result.per_second = result.extra["per_second"];
  note(result, "p99_us", spread_of(rounds, [](const Result& r) { return r.latency.p99_us; }));
  return result;
}

annulus::Result<Panel> compare_with_none(const CheckpointOptions& options, std::uint32_t log_mb,
                                         Report& report) {
  const std::string logs = "logs of " + std::to_string(log_mb) + " MB";
  Panel panel{logs, "round", "commands/s", {{"checkpoints off", {}}, {"checkpoints on", {}}}};
  std::array<std::vector<Result>, 2> results;  // off, on
  std::vector<double> throughput_ratios;
  std::vector<double> p99_ratios;
  for (std::uint32_t round = 0; round < options.rounds; ++round) {
    for (const std::uint32_t on : {round % 2, 1 - round % 2}) {
      WorkloadOptions one = options.load;
      one.log_mb = log_mb;
      one.checkpoints = on == 1;
      one.label = logs + ", " + panel.curves[on].name;
      auto result = measure_once(one);
      if (!result) return result.error();
      if (!one.checkpoint_directory.empty())
        result->config["checkpoint_dir"] = one.checkpoint_directory;
      result->config["log_mb"] = std::to_string(log_mb);
      panel.curves[on].points.emplace_back(round + 1, result->per_second);
      results[on].push_back(std::move(result).value());
    }
    throughput_ratios.push_back(results[1].back().per_second / results[0].back().per_second);
    p99_ratios.push_back(results[1].back().latency.p99_us / results[0].back().latency.p99_us);
  }
  if (Status added = report.add(median_round(results[0])); !added) return added.error();
  Result result = median_round(results[1]);
  note(result, "throughput_ratio", spread_of(throughput_ratios));
  note(result, "p99_ratio", spread_of(p99_ratios));
  result.targets = {
      {"at least 94 % of the throughput without checkpoints",
       "ICDCS'17, Table I: one checkpoint of 512 MB takes 15 s",
       result.extra["throughput_ratio"] >= 0.94},
      {"p99 at most 1.5 times that without checkpoints",
       "no pause is longer than the copy of a segment", result.extra["p99_ratio"] <= 1.5}};
  if (Status added = report.add(result); !added) return added.error();
  return panel;
}

/// Keeps the load running until it has updated `commands` keys. Returns the seconds of the sample
/// intervals in which commands were held back.
annulus::Result<double> await_updates(Rig& rig, double commands) {
  const Reading first = rig.reading();
  Reading last = first;
  Nanos progressed = first.time;
  Nanos held_time = 0;
  auto held = times_held_back(rig);
  if (!held) return held.error();
  while (static_cast<double>(last.commands - first.commands) < commands) {
    std::this_thread::sleep_for(kSampleInterval);
    Reading now = rig.reading();
    const auto held_now = times_held_back(rig);
    if (!held_now) return held_now.error();
    if (*held_now != *held) held_time += now.time - last.time;
    if (now.commands != last.commands) progressed = now.time;
    if (now.time - progressed > 60 * kSecond) {
      return Error{"no command was answered for a minute; check the free space in --dir"};
    }
    held = held_now;
    last = std::move(now);
  }
  return static_cast<double>(held_time) / 1e9;
}

Status run_steady(const CheckpointOptions& options, std::uint32_t state_mb, Report& report) {
  WorkloadOptions one = options.load;
  one.load.keys = kKeysOf512Mb * state_mb / 512;
  one.log_mb = options.sizes_log_mb;
  one.label =
      "state of " + std::to_string(state_mb) + " MB, logs of " + std::to_string(one.log_mb) + " MB";
  auto made = Rig::create(one);
  if (!made) return made.error();
  Rig& rig = *made.value();
  const auto written = [&] {
    return CounterValues(rig.cluster().registry()).each("checkpoint_file", "bytes_written");
  };
  const auto written_before = written();
  if (!written_before) return written_before.error();
  const Reading before = rig.reading();
  if (Status runs = rig.run(one.load.rate); !runs) return runs;
  const auto held_s = await_updates(rig, options.turnover * static_cast<double>(one.load.keys));
  if (!held_s) return held_s.error();
  if (Status rests = rig.rest(); !rests) return rests;
  const Reading counted = rig.reading().since(before);
  Result result = rig.result_of(counted);
  // Comparing the hashes also waits for a replica that is behind.
  if (Status finished = rig.finish(result); !finished) return finished;
  const auto written_after = written();
  if (!written_after) return written_after.error();
  const auto payload =
      static_cast<double>(counted.commands * (one.load.key_bytes + one.load.value_bytes));
  std::vector<double> ratios;
  for (std::size_t i = 0; i < written_after->size(); ++i) {
    ratios.push_back(static_cast<double>((*written_after)[i] - (*written_before)[i]) / payload);
  }
  result.config["log_mb"] = std::to_string(one.log_mb);
  note(result, "bytes_written_per_payload_byte", spread_of(ratios));
  result.extra["payload_bytes"] = payload;
  result.extra["measured_s"] = static_cast<double>(counted.time) / 1e9;
  result.extra["back_pressure_s"] = *held_s;
  result.targets = {{"each replica writes, and at most 1.6 times the payload",
                     "once to a tail, and a third of that to images: 1.33",
                     spread_of(ratios).least > 0 && spread_of(ratios).most <= 1.6},
                    {"no back-pressure from trimming",
                     "ICDCS'17, Table I: the log must hold 1.8 times the state", *held_s == 0}};
  return report.add(result);
}

Status run(const CheckpointOptions& options, Report& report) {
  if (options.part == "large") return run_steady(options, options.large_mb, report);
  if (options.part != "sizes") {
    if (Status able = expect_plot(options.plot); !able) return able;
    std::vector<Panel> panels;
    for (const std::uint32_t log_mb : options.log_mb) {
      auto panel = compare_with_none(options, log_mb, report);
      if (!panel) return panel.error();
      panels.push_back(std::move(panel).value());
    }
    if (Status drawn = plot(options.plot, panels); !drawn || options.part != "all") return drawn;
  }
  for (const std::uint32_t state_mb : options.sizes_mb) {
    if (Status ran = run_steady(options, state_mb, report); !ran) return ran;
  }
  return {};
}

void add_checkpoint_options(CLI::App& app, CheckpointOptions& options) {
  app.add_option("--part", options.part,
                 "cost (or intervals) compares with checkpoints switched off, sizes counts written "
                 "bytes and back-pressure, all runs both, and large is sizes with --large-mb")
      ->check(CLI::IsMember({"all", "cost", "intervals", "sizes", "large"}));
  app.add_option("--sizes-mb", options.sizes_mb, "State sizes in MiB for the part sizes")
      ->delimiter(',')
      ->check(CLI::Range(1, 80'000));
  app.add_option("--large-mb", options.large_mb, "State size in MiB for the part large")
      ->check(CLI::Range(1, 80'000));
  app.add_option("--sizes-log-mb", options.sizes_log_mb,
                 "Size of each log in MiB in the parts sizes and large")
      ->check(CLI::Range(64, 1 << 20));
  app.add_option("--turnover", options.turnover,
                 "How many times the size of the state is written in the parts sizes and large")
      ->check(CLI::Range(1.0, 1'000.0));
  app.add_option("--plot", options.plot, "Plot the throughput of each round to this PNG file");
  add_rounds_option(app, options.rounds,
                    "Number of rounds; each runs with and without checkpoints");
  app.add_option("--log-mb", options.log_mb,
                 "Sizes of each acceptor's log in MiB in the part cost; each must hold a whole run")
      ->delimiter(',')
      ->check(CLI::Range(64, 1 << 20));
  app.add_option("--dir", options.load.directory, "Directory for logs and checkpoints");
  app.add_option("--checkpoint-dir", options.load.checkpoint_directory,
                 "Put the checkpoints here instead, such as on another device")
      ->check(CLI::ExistingDirectory);
  app.add_option("--keys", options.load.load.keys,
                 "Number of keys, with 1 KiB values, in the part cost");
  app.add_option("--rate", options.load.load.rate,
                 "Commands per second (open loop); 0 means as fast as possible")
      ->default_str("");
  app.add_option("--seconds", options.load.seconds, "Seconds to measure in the part cost");
  app.add_option("--warmup", options.load.warmup, "Seconds of warm-up in the part cost");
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
  return {
      "checkpoint",
      "Full load with and without checkpoints, and the bytes that a replica writes for its payload",
      "3 min, 22 GB of disk", [options](CLI::App& app) { add_checkpoint_options(app, *options); },
      [options](Report& report) { return run(*options, report); }};
}

}  // namespace annulus::bench
