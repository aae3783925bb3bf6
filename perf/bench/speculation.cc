// What clients gain when replicas execute reads before their turn: response time against how many
// clients there are, beside the same without it, and beside one replica by itself. The alternatives
// take turns, so that what the machine does to one it does to the others.
#include <CLI/CLI.hpp>
#include <array>
#include <memory>
#include <string>
#include <vector>

#include "perf/bench/experiment.h"
#include "perf/bench/plot.h"
#include "perf/bench/workload.h"

namespace annulus::bench {
namespace {

struct SpeculationWay {
  const char* name;
  tools::Mode mode;
  const char* reads;
  bool speculation;
};
constexpr std::array<SpeculationWay, 5> kSpeculationWays = {{
    {"one replica by itself", tools::Mode::kClientServer, "ordered", false},
    {"ordered", tools::Mode::kSmr, "ordered", false},
    {"ordered, with speculation", tools::Mode::kSmr, "ordered", true},
    {"by index", tools::Mode::kSmr, "index", false},
    {"by index, with speculation", tools::Mode::kSmr, "index", true},
}};
constexpr std::size_t kWritingWays = 3;  // writes have no index to go by
constexpr double kCutWanted = 0.162;     // of the response time of ranges, as DSN'11 reports
constexpr double kLossAllowed = 0.01;    // of throughput

struct SpeculationOptions {
  WorkloadOptions load;
  std::uint32_t rounds = 5;
  std::shared_ptr<std::vector<Panel>> panels = std::make_shared<std::vector<Panel>>();
};
using SpeculationRound = std::array<Result, kSpeculationWays.size()>;

annulus::Result<SpeculationRound> run_speculation(const WorkloadOptions& load, std::size_t ways,
                                                  std::uint32_t number) {
  SpeculationRound round;
  for (std::size_t i = 0; i < ways; ++i) {
    const std::size_t at = (i + number) % ways;
    WorkloadOptions one = load;
    one.mode = kSpeculationWays[at].mode;
    one.reads = kSpeculationWays[at].reads;
    one.speculation = kSpeculationWays[at].speculation;
    auto result = run_workload(one);
    if (!result) return result.error();
    round[at] = std::move(result).value();
  }
  return round;
}

Status run_clients(const SpeculationOptions& options, const WorkloadOptions& load,
                   std::uint32_t clients, Report& report) {
  const bool reads = load.load.mix.scan == 100;
  const std::size_t ways = reads ? kSpeculationWays.size() : kWritingWays;
  WorkloadOptions one = load;
  one.load.clients = clients;
  std::vector<SpeculationRound> rounds;
  for (std::uint32_t i = 0; i < options.rounds; ++i) {
    auto round = run_speculation(one, ways, i);
    if (!round) return round.error();
    rounds.push_back(std::move(round).value());
  }
  const auto spread = [&](auto figure) {
    std::vector<double> values;
    for (const SpeculationRound& round : rounds) values.push_back(figure(round));
    return spread_of(std::move(values));
  };
  for (std::size_t at = 0; at < ways; ++at) {
    Result result = rounds.back()[at];
    result.label = load.label + ", " + std::to_string(clients) +
                   (clients == 1 ? " client, " : " clients, ") + kSpeculationWays[at].name;
    result.per_second = spread([&](const SpeculationRound& r) { return r[at].per_second; }).median;
    result.latency.p50_us =
        spread([&](const SpeculationRound& r) { return r[at].latency.p50_us; }).median;
    result.latency.p99_us =
        spread([&](const SpeculationRound& r) { return r[at].latency.p99_us; }).median;
    if (kSpeculationWays[at].speculation) {
      const auto to_without = [&](auto figure) {
        return spread([&](const SpeculationRound& r) { return figure(r[at]) / figure(r[at - 1]); });
      };
      const Spread p50 = to_without([](const Result& r) { return r.latency.p50_us; });
      const Spread throughput = to_without([](const Result& r) { return r.per_second; });
      note(result, "p50_to_without", p50);
      note(result, "throughput_to_without", throughput);
      if (reads) {
        result.targets.push_back({"response time of ranges cut by 16.2 % or more",
                                  "what DSN'11 reports", p50.median <= 1 - kCutWanted});
      }
      result.targets.push_back({"throughput lost by it at most 1 %", "only idle time is used",
                                throughput.median >= 1 - kLossAllowed});
    }
    add_point(*options.panels, {load.label, "clients", "median response time, us"},
              kSpeculationWays[at].name, clients, result.latency.p50_us);
    if (Status added = report.add(result); !added) return added;
  }
  return {};
}

}  // namespace

Experiment speculation_experiment() {
  const auto options = std::make_shared<SpeculationOptions>();
  WorkloadOptions& load = options->load;
  load.experiment = "speculation";
  load.load.service = ServiceKind::kBtree;
  load.load.keys = 200'000;
  load.load.window = 1;
  load.batch = 7;
  load.seconds = 0.5;
  load.warmup = 0.2;
  load.deadline = 30 * kSecond;
  const Experiment experiment{
      "speculation",
      "Measure response time against the number of clients, with and without speculative reads and "
      "on an unreplicated server: ranges of 1,000, inserts and deletes",
      "3 min",
      [options](CLI::App& app) {
        WorkloadOptions& its = options->load;
        app.add_option("--rounds", options->rounds, "Number of rounds; each runs every variant")
            ->check(CLI::Range(1, 1'000))
            ->capture_default_str();
        app.add_option("--keys", its.load.keys, "Number of keys")
            ->check(CLI::Range(2'000, 100'000'000))
            ->capture_default_str();
        app.add_option("--seconds", its.seconds, "Seconds to measure for each variant")
            ->capture_default_str();
      },
      [options](Report& report) -> Status {
        WorkloadOptions ranges = options->load;
        ranges.label = "ranges of 1,000";
        ranges.load.mix = {.update = 0, .scan = 100};
        WorkloadOptions writes = options->load;
        writes.label = "inserts and deletes";
        writes.load.mix = {.update = 50, .remove = 50};
        for (const WorkloadOptions& each : {ranges, writes}) {
          for (const std::uint32_t clients : {1u, 4u, 16u}) {
            const Status done = run_clients(*options, each, clients, report);
            if (!done) return done;
          }
        }
        return {};
      }};
  return with_plot(experiment, options->panels);
}

}  // namespace annulus::bench
