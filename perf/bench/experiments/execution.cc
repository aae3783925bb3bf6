// `annulus bench execution`: several workers of a replica beside one, and what the engine costs by
// itself. This file has options and reports.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/core_map.h"
#include "perf/bench/experiment.h"
#include "perf/bench/experiments/execution_run.h"
#include "perf/bench/plot.h"
#include "statemachine/batch.h"
#include "statemachine/execution/parallelizers/parallelizer.h"

namespace annulus::bench {
namespace {

constexpr std::uint32_t kEntriesMax = 1'000;
constexpr double kSpeedupWanted = 1.7;

struct Choices {
  ExecutionOptions run;
  std::string mode;  // empty for all that use several workers
  std::string part = "all";
  std::uint64_t keys = 1'000'000;
  std::string plot;  // the picture's name, or empty
};

std::vector<ExecutionWorkload> workloads(std::uint64_t keys) {
  return {{.label = "1 KiB updates",
           .keys = keys / 10,
           .value_bytes = 1'024,
           .speedup_wanted = kSpeedupWanted},
          {.label = "8 B updates", .keys = keys},
          {.label = "ranges of 1,000",
           .service = ServiceKind::kBtree,
           .keys = keys,
           .range_entries = kEntriesMax,
           .speedup_wanted = kSpeedupWanted},
          {.label = "updates of one key", .keys = 1}};
}

ExecutionOptions with_contenders(const Choices& choices) {
  ExecutionOptions options = choices.run;
  for (const statemachine::ExecutionMode& mode : statemachine::execution_modes()) {
    if (choices.mode.empty() ? mode.uses_several_workers : choices.mode == mode.name) {
      options.modes.emplace_back(mode.name);
    }
  }
  return options;
}

/// Turns the rounds of one workload into results.
class ExecutionFigures {
 public:
  ExecutionFigures(const ExecutionOptions& options, const ExecutionWorkload& workload,
                   const ExecutionRounds& rounds)
      : options_(options), workload_(workload), rounds_(rounds) {}

  Result one_worker() const {
    return result_of("one worker", 1, "sequential", [](const auto& r) { return r.one_worker; });
  }

  Result measured(std::size_t mode) const {
    const std::string& name = options_.modes[mode];
    const auto nanos = [mode](const ExecutionRound& r) { return r.by_mode[mode]; };
    Result result = result_of(std::to_string(options_.workers) + " workers, " + name,
                              options_.workers, name, nanos);
    if (name == "ranges" && options_.workers == 2 && workload_.speedup_wanted != 0) {
      result.targets.push_back({"two worker cores at least 1.7 times one",
                                "only the sequencer's work for each batch is serial",
                                result.extra["ratio_to_one_worker"] >= workload_.speedup_wanted});
    }
    if (mode != 0) {
      note(result, "ratio_to_" + options_.modes[0],
           spread_of(rounds_.rounds,
                     [&](const ExecutionRound& r) { return r.by_mode[0] / nanos(r); }));
    }
    return result;
  }

 private:
  template <typename Nanoseconds>
  Result result_of(const std::string& label, std::uint32_t workers, const std::string& mode,
                   Nanoseconds&& nanos) const {
    Result result;
    result.experiment = "execution";
    result.label = workload_.label + ", " + label;
    result.has_latency = false;
    result.config = {{"service", workload_.service == ServiceKind::kKv ? "kv" : "btree"},
                     {"keys", std::to_string(workload_.keys)},
                     {"value_bytes", std::to_string(workload_.value_bytes)},
                     {"batch", std::to_string(rounds_.commands_of_batch)},
                     {"workers", std::to_string(workers)},
                     {"execution", mode},
                     {"cores", std::to_string(workers)},
                     {"durability", "none"},
                     {"transport", "none"}};
    result.hashes_compared = result.state_hashes_equal = true;  // Otherwise there are no rounds.
    result.per_second =
        spread_of(rounds_.rounds, [&](const ExecutionRound& r) { return 1e9 / nanos(r); }).median;
    if (workers == 1) return result;
    note(result, "ratio_to_one_worker", spread_of(rounds_.rounds, [&](const ExecutionRound& r) {
           return r.one_worker / nanos(r);
         }));
    return result;
  }

  const ExecutionOptions& options_;
  const ExecutionWorkload& workload_;
  const ExecutionRounds& rounds_;
};

Status report_workload(const ExecutionOptions& options, const ExecutionWorkload& workload,
                       std::vector<Panel>& panels, Report& report) {
  const auto rounds = run_execution(options, workload);
  if (!rounds) return rounds.error();
  const ExecutionFigures figures(options, workload, rounds.value());
  const Panel panel{workload.label, "workers", "commands/s", {}};
  std::vector<Result> results{figures.one_worker()};
  for (std::size_t i = 0; i < options.modes.size(); ++i) {
    results.push_back(figures.measured(i));
    const std::string& curve = options.modes[i];
    add_point(panels, panel, curve, 1, results.front().per_second);
    add_point(panels, panel, curve, options.workers, results.back().per_second);
  }
  for (const Result& result : results) {
    if (Status added = report.add(result); !added) return added;
  }
  return {};
}

Status run_workloads(const Choices& choices, Report& report) {
  if (dataplane::this_host().cpus.size() < choices.run.workers) {
    return Error{"there are fewer CPUs than workers; lower --workers"};
  }
  std::printf(
      "In the modes graph and bitmap the first worker only schedules.\n"
      "For more workers than this machine has cores, see `annulus bench emulate --workers`.\n\n");
  const ExecutionOptions options = with_contenders(choices);
  std::vector<Panel> panels;
  for (const ExecutionWorkload& workload : workloads(choices.keys)) {
    if (Status done = report_workload(options, workload, panels, report); !done) return done;
  }
  return plot(choices.plot, panels);
}

Status run(const Choices& options, Report& report) {
  if (Status able = expect_plot(options.plot); !able) return able;
  if (options.part != "scheduling") {
    if (Status done = run_workloads(options, report); !done) return done;
  }
  if (options.part == "workloads") return {};
  std::string plot = options.plot;
  if (!plot.empty()) plot.insert(std::min(plot.rfind('.'), plot.size()), "-scheduling");
  return run_scheduling(options.run.rounds, plot, report);
}

}  // namespace

Experiment execution_experiment() {
  const auto options = std::make_shared<Choices>();
  return {
      "execution",
      "Measure one replica fed from memory, comparing worker counts and execution modes", "90 s",
      [options](CLI::App& app) {
        app.add_option("--workers", options->run.workers,
                       "Number of workers to compare with a single worker")
            ->check(CLI::Range(2, 32));
        app.add_option("--execution", options->mode,
                       "Measure only this execution mode, instead of all that use several workers")
            ->check(CLI::IsMember(statemachine::execution_mode_names()));
        app.add_option("--keys", options->keys,
                       "Number of keys; workloads with 1 KiB values use a tenth of them")
            ->check(CLI::Range(10'000, 10'000'000));
        app.add_option("--batch", options->run.batch, "Maximum number of commands in a batch")
            ->check(CLI::Range(1u, statemachine::kCommandsPerBatchMax));
        app.add_option("--rounds", options->run.rounds, "Number of rounds; each runs every variant")
            ->check(CLI::Range(1, 10'000));
        app.add_option("--commands", options->run.commands, "Maximum number of commands in a round")
            ->check(CLI::Range(100, 1'000'000));
        app.add_option("--part", options->part, "Which part of the experiment to run")
            ->check(CLI::IsMember({"all", "workloads", "scheduling"}));
        app.add_option(
            "--plot", options->plot,
            "Plot the results to this PNG file, and scheduling to a second file beside it");
      },
      [options](Report& report) { return run(*options, report); }};
}

}  // namespace annulus::bench
