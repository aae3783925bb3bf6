// What a state gains that is divided among replicas: the same load on one partition and on two, on
// the same cores; and, from the cycles that each command took there, what more cores would give.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <array>
#include <memory>
#include <vector>

#include "perf/bench/experiment.h"
#include "perf/bench/experiments/workload.h"
#include "perf/bench/plot.h"

namespace annulus::bench {
namespace {

constexpr std::uint32_t kRangeEntries = 1'000;
constexpr std::array<std::uint32_t, 2> kMeasured = {1, 2};
constexpr std::array<std::uint32_t, 3> kModelled = {4, 8, 16};

struct Options {
  WorkloadOptions load;
  std::uint32_t rounds = 3;
  std::shared_ptr<std::vector<Panel>> panels = std::make_shared<std::vector<Panel>>();
};

std::vector<WorkloadOptions> workloads(const WorkloadOptions& common) {
  WorkloadOptions updates = common;
  updates.label = "1 KiB updates";
  updates.load.value_bytes = 1'024;
  updates.load.keys = common.load.keys / 10;
  WorkloadOptions tree = common;
  tree.label = "B-tree updates";
  tree.load.service = ServiceKind::kBtree;
  WorkloadOptions ranges = tree;
  ranges.label = "ranges of 1,000";
  ranges.load.mix = {.update = 0, .scan = 100};
  ranges.load.scan_entries_max = kRangeEntries;
  ranges.load.scans_near = true;
  return {updates, tree, ranges};
}

/// Commands a second where each acceptor, and of each replica learner and worker, has a core of its
/// own, and clients enough of them. Acceptors see every command, a replica those of its partition;
/// what its learner passes over costs it something, too.
double modelled(const Round& round, std::uint32_t partitions) {
  const auto& one = round[0].cpu_ns_per_command;
  const auto& two = round[1].cpu_ns_per_command;
  const double passed_over = std::max(two.at("learner") - one.at("learner"), 0.0);
  const double its_own = std::max(one.at("learner") - passed_over, 0.0);
  const double most = std::max(
      {one.at("acceptor"), its_own / partitions + passed_over, one.at("worker") / partitions});
  return 1e9 / most;
}

Status run_workload_divided(const Options& options, const WorkloadOptions& load, Report& report) {
  std::vector<WorkloadOptions> variants;
  for (const std::uint32_t count : kMeasured) variants.emplace_back(load).partitions = count;
  const auto rounds = run_rounds(variants, options.rounds);
  if (!rounds) return rounds.error();
  for (std::size_t at = 0; at < kMeasured.size(); ++at) {
    Result result = median_result(*rounds, at);
    result.label =
        load.label + (at == 0 ? ", one partition" : ", two partitions on the same cores");
    const Panel panel{load.label, "partitions", "commands a second"};
    add_point(*options.panels, panel, "measured, same cores", kMeasured[at], result.per_second);
    if (at == 1) {
      note(result, "throughput_to_one_partition", ratio_to_first(*rounds, 1, &Result::per_second));
      for (const std::uint32_t partitions : kModelled) {
        const Spread model =
            spread_of(*rounds, [&](const Round& r) { return modelled(r, partitions); });
        add_point(*options.panels, panel, "model, own cores", partitions, model.median);
        note(result, "modelled_" + std::to_string(partitions) + "_partitions_per_second", model);
      }
    }
    if (load.load.service == ServiceKind::kBtree && load.load.mix.scan == 0) {
      result.targets.push_back({"over 750,000 B-tree commands a second, in less than 4 ms",
                                "the largest set-up of DSN'11",
                                result.per_second > 750'000 && result.latency.p50_us < 4'000});
    }
    if (Status added = report.add(result); !added) return added;
  }
  return {};
}

}  // namespace

Experiment partitions_experiment() {
  const auto options = std::make_shared<Options>();
  WorkloadOptions& load = options->load;
  load.experiment = "partitions";
  load.replicas = 1;
  load.workers = 1;
  load.load.keys = 1'000'000;
  load.seconds = 2;
  load.warmup = 0.5;
  load.deadline = 30 * kSecond;
  const Experiment experiment{
      "partitions",
      "Compare one partition with two on the same cores, with one replica each, and model up to 16 "
      "on dedicated cores",
      "1 min",
      [options](CLI::App& app) {
        WorkloadOptions& its = options->load;
        add_rounds_option(app, options->rounds);
        app.add_option("--keys", its.load.keys,
                       "Number of keys; the workload with 1 KiB values uses a tenth of them")
            ->check(CLI::Range(20, 100'000'000));
        app.add_option("--seconds", its.seconds, "Seconds to measure for each variant");
      },
      [options](Report& report) -> Status {
        for (const WorkloadOptions& each : workloads(options->load)) {
          if (Status done = run_workload_divided(*options, each, report); !done) return done;
        }
        return {};
      }};
  return with_plot(experiment, options->panels);
}

}  // namespace annulus::bench
