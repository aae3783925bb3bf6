// Reads that take no place in the order, up to date or stale, beside ordered ones, and beside one
// replica by itself. The alternatives take turns, so that what the machine does to one it does to
// the others.
#include <CLI/CLI.hpp>
#include <array>
#include <memory>
#include <string>
#include <vector>

#include "perf/bench/experiment.h"
#include "perf/bench/experiments/workload.h"
#include "perf/bench/plot.h"

namespace annulus::bench {
namespace {

enum ReadWay : std::uint8_t { kOrdered, kByIndex, kStale, kAlone, kWays };
constexpr std::array<const char*, kWays> kNames = {"ordered", "by index", "stale",
                                                   "one replica by itself"};

struct ReadsOptions {
  WorkloadOptions load;
  std::uint32_t rounds = 5;
  std::shared_ptr<std::vector<Panel>> panels = std::make_shared<std::vector<Panel>>();
};

Status run_mix(const ReadsOptions& options, const Mix& mix, std::uint32_t outstanding,
               Report& report) {
  WorkloadOptions load = options.load;
  load.load.mix = mix;
  load.load.clients = std::min(outstanding, 64u);
  load.load.window = outstanding / load.load.clients;
  std::vector<WorkloadOptions> variants(kWays, load);
  variants[kByIndex].reads = "index";
  variants[kStale].load.stale_reads = true;
  variants[kAlone].mode = tools::Mode::kClientServer;
  const auto rounds = run_rounds(variants, options.rounds);
  if (!rounds) return rounds.error();
  for (std::uint32_t way = 0; way < kWays; ++way) {
    Result result = median_result(*rounds, way);
    result.label = std::to_string(mix.read) + " % reads, " + std::to_string(outstanding) +
                   " at a time, " + kNames[way];
    if (way != kOrdered) {
      const auto ratio = [&](auto figure) { return ratio_to_first(*rounds, way, figure); };
      note(result, "throughput_to_ordered", ratio(&Result::per_second));
      note(result, "p50_to_ordered", ratio([](const Result& r) { return r.latency.p50_us; }));
      note(result, "cpu_time_to_ordered",
           ratio([](const Result& r) { return r.extra.at("process_cpu_ns_per_command"); }));
    }
    add_point(*options.panels,
              {std::to_string(mix.read) + " % reads", "at a time", "commands a second"},
              kNames[way], outstanding, result.per_second);
    if (Status added = report.add(result); !added) return added;
  }
  return {};
}

}  // namespace

Experiment reads_experiment() {
  const auto options = std::make_shared<ReadsOptions>();
  WorkloadOptions& load = options->load;
  load.experiment = "reads";
  load.load.keys = 100'000;
  load.seconds = 1;
  load.warmup = 0.3;
  load.deadline = 30 * kSecond;
  const Experiment experiment{
      "reads",
      "Compare read-index and stale reads with ordered reads and an unreplicated server, at 100 % "
      "and 95 % reads",
      "2 min",
      [options](CLI::App& app) {
        WorkloadOptions& its = options->load;
        add_rounds_option(app, options->rounds);
        app.add_option("--keys", its.load.keys, "Number of keys")
            ->check(CLI::Range(2, 100'000'000));
        app.add_option("--seconds", its.seconds, "Seconds to measure for each variant");
        app.add_option("--warmup", its.warmup, "Seconds of warm-up before measuring");
      },
      [options](Report& report) -> Status {
        for (const Mix& mix : {Mix{.read = 100, .update = 0}, Mix{.read = 95, .update = 5}}) {
          for (const std::uint32_t outstanding : {4'096u, 8u}) {
            const Status done = run_mix(*options, mix, outstanding, report);
            if (!done) return done;
          }
        }
        return {};
      }};
  return with_plot(experiment, options->panels);
}

}  // namespace annulus::bench
