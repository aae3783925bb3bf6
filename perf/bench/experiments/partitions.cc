// `annulus bench partitions`: one, two and four partitions on the same cores, with equal loads.
// The working time of the busiest node gives a model of a cluster with a machine for each node.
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
constexpr std::array<std::uint32_t, 3> kMeasured = {1, 2, 4};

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

double rate_of_busiest(const std::string& kind, const Result& result) {
  return 1e9 / result.extra.at("busiest_" + kind + "_ns_per_command");
}

/// Commands a second if each acceptor and each replica had a core of its own, and neither the
/// clients nor the network were a limit.
double modelled_rate(const Result& result) {
  return std::min(rate_of_busiest("acceptor", result), rate_of_busiest("replica", result));
}

Status run_workload_divided(const Options& options, const WorkloadOptions& load, Report& report) {
  std::vector<WorkloadOptions> variants;
  for (const std::uint32_t count : kMeasured) {
    // Each group gets as many commands, in flight and in each batch, as a single one does.
    WorkloadOptions& variant = variants.emplace_back(load);
    variant.partitions = count;
    variant.load.clients *= count;
    variant.batch *= count;
  }
  const auto rounds = run_rounds(variants, options.rounds);
  if (!rounds) return rounds.error();
  for (std::size_t at = 0; at < kMeasured.size(); ++at) {
    Result result = median_result(*rounds, at);
    result.label = load.label + ", " + std::to_string(kMeasured[at]) +
                   (at == 0 ? " partition" : " partitions on the same cores");
    const Panel panel{load.label, "partitions", "commands a second"};
    add_point(*options.panels, panel, "measured, same cores", kMeasured[at], result.per_second);
    const Spread model =
        spread_of(*rounds, [at](const Round& round) { return modelled_rate(round[at]); });
    add_point(*options.panels, panel, "model, own cores", kMeasured[at], model.median);
    note(result, "modelled_per_second", model);
    for (const std::string kind : {"replica", "acceptor"}) {
      const auto rate = [&kind](const Result& each) { return rate_of_busiest(kind, each); };
      note(result, kind + "_to_one_partition", ratio_to_first(*rounds, at, rate));
    }
    note(result, "modelled_to_one_partition", ratio_to_first(*rounds, at, modelled_rate));
    note(result, "throughput_to_one_partition", ratio_to_first(*rounds, at, &Result::per_second));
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
      "Compare one, two and four partitions on the same cores, with one replica each, and model "
      "them on dedicated cores",
      "2 min",
      [options](CLI::App& app) {
        WorkloadOptions& its = options->load;
        add_rounds_option(app, options->rounds);
        app.add_option("--keys", its.load.keys,
                       "Number of keys; the workload with 1 KiB values uses a tenth of them")
            ->check(CLI::Range(20, 100'000'000));
        app.add_option("--seconds", its.seconds, "Seconds to measure for each variant");
        app.add_option("--warmup", its.warmup, "Seconds of warm-up before measuring");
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
