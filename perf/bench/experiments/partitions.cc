// `annulus bench partitions`: what further groups of replicas gain. In DSN'11 they bring further
// machines, so this runs in the emulation, where each group has three servers of its own.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <array>
#include <cstdio>
#include <memory>
#include <vector>

#include "perf/bench/emulation/emulation_results.h"
#include "perf/bench/experiment.h"
#include "perf/bench/plot.h"
#include "perf/bench/result_text.h"

namespace annulus::bench {
namespace {

struct GroupedLoad {
  const char* name;  // in kEmulatedLoads
  const char* label;
  std::uint32_t clients_per_group;
};
constexpr std::array kGroupedLoads{
    GroupedLoad{"ranges-within", "ranges of 1,000 within a group", 8},
    GroupedLoad{"ranges-anywhere", "ranges of 1,000, each client asking all groups", 8},
    GroupedLoad{"ranges-across", "ranges of 1,000, a fifth across groups", 8},
    GroupedLoad{"inserts", "B-tree inserts and deletes", 2},
    GroupedLoad{"scripts", "scripts of 20 commands", 4},
    GroupedLoad{"exchange", "the exchange", 2},
};

struct PartitionsOptions {
  EmulationOptions point{.cores = 4, .warmup_seconds = 0.05, .round_seconds = 0.05, .rounds = 1};
  std::vector<std::string> loads;  // All of them run if it is empty.
  std::vector<std::uint32_t> groups = {1, 2, 3, 4};
  std::uint32_t rounds = 3;
  std::shared_ptr<std::vector<Panel>> panels = std::make_shared<std::vector<Panel>>();
};

/// `rounds` has the results of one number of groups, and `first` those of the first number.
Status report_groups(const PartitionsOptions& options, const GroupedLoad& load,
                     const std::vector<Result>& rounds, const std::vector<Result>& first,
                     Report& report) {
  std::vector<double> gains;
  gains.reserve(rounds.size());
  for (std::size_t i = 0; i < rounds.size(); ++i) {
    gains.push_back(rounds[i].per_second / first[i].per_second);
  }
  const Spread gain = spread_of(std::move(gains));
  const Spread rate = spread_of(rounds, &Result::per_second);
  Result result = rounds.back();
  const std::string groups = result.config.at("groups");
  result.experiment = "partitions";
  result.label = load.label + (", " + groups) + (groups == "1" ? " group" : " groups");
  result.per_second = rate.median;
  result.latency.p50_us =
      spread_of(rounds, [](const Result& each) { return each.latency.p50_us; }).median;
  note(result, "per_second", rate);
  note(result, "throughput_to_one_partition", gain);
  std::printf("%6s %12s %5.2f (%4.2f to %4.2f) %10.0f  %s\n", groups.c_str(),
              grouped_text(rate.median).c_str(), gain.median, gain.least, gain.most,
              result.latency.p50_us, result.config.at("limit").c_str());
  add_point(*options.panels, {"More groups, emulated", "groups", "throughput, relative to one", {}},
            load.label, std::stod(groups), gain.median);
  return report.record(result);
}

Status compare_groups(const PartitionsOptions& options, const GroupedLoad& load, Report& report) {
  std::vector<std::vector<Result>> results(options.groups.size());  // then by round
  for (std::uint32_t round = 0; round < options.rounds; ++round) {
    for (std::size_t i = 0; i < options.groups.size(); ++i) {
      EmulationOptions point = options.point;
      point.load = emulated_load_named(load.name);
      point.groups = options.groups[i];
      point.clients = point.groups * load.clients_per_group;
      const auto figures = emulate(point);
      if (!figures) return Error{load.label + (": " + figures.error().message)};
      results[i].push_back(emulated_result(point, *figures));
    }
  }
  std::printf("\n%s\n%6s %12s %20s %10s  %s\n", load.label, "groups", "commands/s", "gain",
              "median, us", "limit in the last round");
  for (const std::vector<Result>& rounds : results) {
    if (Status kept = report_groups(options, load, rounds, results[0], report); !kept) return kept;
  }
  std::fflush(stdout);
  return {};
}

Status run_partitions(PartitionsOptions options, Report& report) {
  if (options.groups.front() != 1) options.groups.insert(options.groups.begin(), 1);
  print_conditions(options.point);
  std::printf("Each group has three servers of %u cores, and clients of its own.\n",
              options.point.cores);
  for (const GroupedLoad& load : kGroupedLoads) {
    if (!options.loads.empty() && std::ranges::count(options.loads, load.name) == 0) continue;
    if (Status done = compare_groups(options, load, report); !done) return done;
  }
  return {};
}

void add_partitions_options(CLI::App& app, PartitionsOptions& options) {
  std::vector<std::string> names;
  names.reserve(kGroupedLoads.size());
  for (const GroupedLoad& load : kGroupedLoads) names.emplace_back(load.name);
  app.add_option("--load", options.loads, "Run only these loads")
      ->delimiter(',')
      ->check(CLI::IsMember(names));
  app.add_option("--groups", options.groups, "The numbers of groups to compare with one")
      ->delimiter(',')
      ->check(CLI::Range(1U, EmulationOptions::kServersMax / EmulationOptions::kAcceptors));
  add_rounds_option(app, options.rounds);
  app.add_option("--keys", options.point.keys, "Number of keys")
      ->check(CLI::Range(20, 100'000'000));
  app.add_option("--seconds", options.point.round_seconds, "Emulated seconds of each measurement")
      ->check(CLI::Range(0.001, 60.0));
  app.add_option("--warmup", options.point.warmup_seconds, "Emulated seconds before each")
      ->check(CLI::Range(0.0, 60.0));
}

}  // namespace

Experiment partitions_experiment() {
  const auto options = std::make_shared<PartitionsOptions>();
  return with_plot(
      {"partitions", "Emulate one to four groups of three servers, and compare their throughput",
       "6 min", [options](CLI::App& app) { add_partitions_options(app, *options); },
       [options](Report& report) { return run_partitions(*options, report); }},
      options->panels);
}

}  // namespace annulus::bench
