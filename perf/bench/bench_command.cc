// `annulus bench`: runs one experiment or all of them, prints a table, and writes JSON on request.
#include <CLI/CLI.hpp>
#include <cstdio>
#include <filesystem>
#include <memory>
#include <string>
#include <vector>

#include "perf/bench/experiment.h"
#include "tools/cli/command_line.h"

namespace annulus::bench {
namespace {

/// A fifth of what the claim is about: `--minutes 10` shows all of it.
constexpr std::uint32_t kMemoryMinutes = 2;

/// A page or a plot is written last, and would replace the results in the same file.
Status expect_distinct_files(const CLI::App& app, const std::string& json) {
  const auto resolved = [](const std::string& path) {
    std::error_code ignored;
    return std::filesystem::weakly_canonical(std::filesystem::absolute(path, ignored), ignored);
  };
  if (resolved(json).empty()) return {};
  for (const char* name : {"--page", "--plot", "--svg"}) {
    const CLI::Option* const option = app.get_option_no_throw(name);
    if (option == nullptr || resolved(option->as<std::string>()) != resolved(json)) continue;
    return Error{json + ": " + name + " would replace the results; give --json another file"};
  }
  return {};
}

int run(const CLI::App& app, const Experiment& experiment, const std::string& json) {
  Report report(json);
  Status done = expect_distinct_files(app, json);
  if (done) done = tools::expect_writable(json, "--json");
  if (done) done = experiment.run(report);
  if (done) return 0;
  std::fprintf(stderr, "annulus bench %s: %s\n", experiment.name.c_str(),
               done.error().message.c_str());
  return 1;
}

void add_experiment(CLI::App& bench, const Experiment& experiment, int& status) {
  CLI::App* app =
      bench.add_subcommand(experiment.name, experiment.summary + " (" + experiment.duration + ")");
  const auto json = std::make_shared<std::string>();
  app->add_option("--json", *json, "Append each result to this file as a JSON object");
  experiment.add_options(*app);
  app->callback([=, &status] { status = run(*app, experiment, *json); });
}

/// Those of `annulus bench all`, in its order.
std::vector<Experiment> every_experiment() {
  return {execution_experiment(),   latency_experiment(),    updates_experiment(),
          elements_experiment(),    recovery_experiment(),   checkpoint_experiment(),
          compression_experiment(), partitions_experiment(), speculation_experiment(),
          network_experiment(),     upgrade_experiment(),    backup_experiment(),
          security_experiment(),    cluster_experiment(),    types_experiment()};
}

void add_all(CLI::App& bench, int& status) {
  struct Options {
    std::string json = "annulus-bench.json";
    std::uint32_t minutes = kMemoryMinutes;
  };
  const auto options = std::make_shared<Options>();
  CLI::App* app = bench.add_subcommand(
      "all", "Run the experiments that start their own clusters, with their defaults");
  app->add_option("--json", options->json, "Append each result to this file as a JSON object");
  app->add_option("--minutes", options->minutes,
                  "Minutes for the `memory` experiment, which runs last")
      ->check(CLI::Range(2, 10'000));
  app->callback([app, options, &status] {
    std::vector<Experiment> experiments = every_experiment();
    experiments.push_back(memory_experiment(std::make_shared<std::uint32_t>(options->minutes)));
    for (const Experiment& each : experiments) status |= run(*app, each, options->json);
  });
}

void add_list(CLI::App& bench, const std::vector<Experiment>& experiments) {
  bench.add_subcommand("list", "List the experiments")->callback([experiments] {
    for (const Experiment& each : experiments) {
      std::printf("%-10s %8s  %s\n", each.name.c_str(), each.duration.c_str(),
                  each.summary.c_str());
    }
  });
}

}  // namespace

void add_rounds_option(CLI::App& app, std::uint32_t& rounds, const char* help) {
  app.add_option("--rounds", rounds, help)->check(CLI::Range(1, 1'000));
}

void add_bench_command(CLI::App& app, int& status) {
  CLI::App* bench = app.add_subcommand(
      "bench", "Run a benchmark and print its results as a table, and optionally as JSON");
  bench->require_subcommand(1);
  // The help shows every default, unless an option hides it with default_str("").
  bench->option_defaults()->always_capture_default();
#ifndef NDEBUG
  bench->parse_complete_callback([&status] {
    std::fprintf(
        stderr,
        "annulus bench: a debug build gives misleading figures; build with buildtype release\n");
    status = 1;
    throw CLI::RuntimeError(1);
  });
#endif
  std::vector<Experiment> experiments = every_experiment();
  experiments.push_back(memory_experiment(std::make_shared<std::uint32_t>(kMemoryMinutes)));
  experiments.push_back(emulate_experiment());
  experiments.push_back(jobs_experiment());
  experiments.push_back(workload_experiment());
  experiments.insert(experiments.begin(), {load_experiment(), papers_experiment()});
  for (const Experiment& each : experiments) add_experiment(*bench, each, status);
  add_all(*bench, status);
  add_list(*bench, experiments);
}

}  // namespace annulus::bench
