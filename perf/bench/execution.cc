// Execution alone: several workers of a replica beside one, and what scheduling costs by itself.
#include <CLI/CLI.hpp>
#include <array>
#include <cstdio>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/core_map.h"
#include "perf/bench/execution_run.h"
#include "perf/bench/execution_scheduling.h"
#include "perf/bench/experiment.h"
#include "statemachine/batch.h"
#include "statemachine/execution/parallelizer.h"
#include "tools/command_line.h"

namespace annulus::bench {
namespace {

constexpr std::uint32_t kEntriesMax = 1'000;

struct Choices {
  ExecutionOptions run;
  std::string part = "all";
  std::uint64_t keys = 1'000'000;
  std::string plot;  // the picture's name; empty: none
};

std::vector<ExecutionWorkload> workloads(std::uint64_t keys) {
  return {{.label = "1 KiB updates", .keys = keys / 10, .value_bytes = 1'024},
          {.label = "8 B updates", .keys = keys},
          {.label = "ranges of 1,000",
           .service = ServiceKind::kBtree,
           .keys = keys,
           .range_entries = kEntriesMax},
          {.label = "updates of one key", .keys = 1, .one_owner = true}};
}

/// What the rounds of one workload came to.
class Figures {
 public:
  Figures(const ExecutionWorkload& workload, std::vector<ExecutionRound> rounds)
      : workload_(workload), rounds_(std::move(rounds)) {}

  const ExecutionWorkload& workload() const { return workload_; }
  template <typename Figure>
  Spread spread(Figure&& figure) const {
    std::vector<double> values;
    for (const ExecutionRound& round : rounds_) values.push_back(figure(round));
    return spread_of(std::move(values));
  }
  Spread one_per_second() const {
    return spread([](const ExecutionRound& r) { return 1e9 / r.one; });
  }
  Spread several_per_second() const {
    return spread([](const ExecutionRound& r) { return 1e9 / r.several; });
  }
  double modelled_per_second(std::uint32_t workers) const {
    const bool one_owner = workload_.one_owner;
    return spread([=](const ExecutionRound& r) { return 1e9 / r.modelled(workers, one_owner); })
        .median;
  }

 private:
  ExecutionWorkload workload_;
  std::vector<ExecutionRound> rounds_;
};

Result result_of(const Choices& options, const Figures& figures, std::uint32_t workers) {
  const ExecutionWorkload& workload = figures.workload();
  const std::string count = std::to_string(workers);
  Result result;
  result.experiment = "execution";
  result.label = workload.label + (workers == 1 ? ", one worker" : ", " + count + " workers");
  result.has_latency = false;
  result.config = {{"service", workload.service == ServiceKind::kKv ? "kv" : "btree"},
                   {"keys", std::to_string(workload.keys)},
                   {"value_bytes", std::to_string(workload.value_bytes)},
                   {"batch", std::to_string(options.run.batch)},
                   {"workers", count},
                   {"execution", options.run.execution},
                   {"cores", count},
                   {"durability", "none"},
                   {"transport", "none"}};
  result.hashes_compared = result.state_hashes_equal = true;  // or there were no figures
  return result;
}

Status report_on(const Choices& options, const Figures& figures, Report& report) {
  Result one = result_of(options, figures, 1);
  one.per_second = figures.one_per_second().median;
  if (Status added = report.add(one); !added) return added;
  Result several = result_of(options, figures, options.run.workers);
  several.per_second = figures.several_per_second().median;
  note(several, "ratio_to_one_worker",
       figures.spread([](const ExecutionRound& r) { return r.one / r.several; }));
  several.extra["service_ns_per_command"] =
      figures.spread([](const ExecutionRound& r) { return r.service; }).median;
  several.extra["first_worker_ns_per_command"] =
      figures.spread([](const ExecutionRound& r) { return r.rest; }).median;
  for (const std::uint32_t workers : {options.run.workers, 8u, 32u}) {
    several.extra["model_" + std::to_string(workers) + "_workers_per_second"] =
        figures.modelled_per_second(workers);
  }
  return report.add(several);
}

/// What was measured as points with their spread, the model as lines.
Status draw(const Choices& options, const std::vector<Figures>& all) {
  std::FILE* gnuplot = popen("gnuplot", "w");
  if (gnuplot == nullptr) return Error{"cannot start gnuplot; install gnuplot-nox"};
  std::fprintf(gnuplot,
               "set terminal pngcairo size 900,600\nset output '%s'\n"
               "set title 'execution alone: measured (points) and modelled (lines)'\n"
               "set grid\nset key outside\nset xlabel 'workers'\nset ylabel 'commands/s'\n"
               "set logscale x 2\nset logscale y\nset xrange [0.9:36]\nset format y '%%.0s %%c'\n",
               options.plot.c_str());
  std::string plots;
  for (std::size_t i = 0; i < all.size(); ++i) {
    const std::string number = std::to_string(i);
    std::fprintf(gnuplot, "$measured%zu << END\n", i);
    const Spread one = all[i].one_per_second();
    const Spread several = all[i].several_per_second();
    std::fprintf(gnuplot, "1 %g %g %g\n", one.median, one.least, one.most);
    std::fprintf(gnuplot, "%u %g %g %g\nEND\n$modelled%zu << END\n", options.run.workers,
                 several.median, several.least, several.most, i);
    for (const std::uint32_t workers : {2u, 4u, 8u, 16u, 32u}) {
      std::fprintf(gnuplot, "%u %g\n", workers, all[i].modelled_per_second(workers));
    }
    std::fprintf(gnuplot, "END\n");
    plots += (i == 0 ? "plot $measured" : ", $measured") + number + " with yerrorbars lt " +
             number + "+1 lw 2 title '" + all[i].workload().label + "', $modelled" + number +
             " with lines dt 2 lt " + number + "+1 notitle";
  }
  std::fprintf(gnuplot, "%s\n", plots.c_str());
  if (pclose(gnuplot) != 0) {
    return Error{options.plot + ": gnuplot failed; is gnuplot-nox installed?"};
  }
  return {};
}

Status run_workloads(const Choices& options, Report& report) {
  if (dataplane::this_host().cpus.size() < options.run.workers) {
    return Error{"there are fewer CPUs than workers; lower --workers"};
  }
  if (!options.plot.empty()) {
    if (Status plot = tools::expect_writable(options.plot, "--plot"); !plot) return plot;
  }
  std::vector<Figures> all;
  for (const ExecutionWorkload& workload : workloads(options.keys)) {
    auto rounds = run_execution(options.run, workload);
    if (!rounds) return rounds.error();
    all.emplace_back(workload, std::move(rounds).value());
    if (Status reported = report_on(options, all.back(), report); !reported) return reported;
  }
  return options.plot.empty() ? Status{} : draw(options, all);
}

Status run(const Choices& options, Report& report) {
  if (options.part != "scheduling") {
    if (Status done = run_workloads(options, report); !done) return done;
  }
  if (options.part == "workloads") return {};
  SchedulingOptions scheduling{.rounds = options.run.rounds};
  if (!options.plot.empty()) {
    const std::size_t ending = std::min(options.plot.rfind('.'), options.plot.size());
    scheduling.plot = options.plot.substr(0, ending) + "-scheduling" + options.plot.substr(ending);
  }
  return run_scheduling(scheduling, report);
}

}  // namespace

Experiment execution_experiment() {
  const auto options = std::make_shared<Choices>();
  return {
      "execution",
      "Measure one replica fed from memory, comparing worker counts and execution modes", "25 s",
      [options](CLI::App& app) {
        app.add_option("--workers", options->run.workers,
                       "Number of workers to compare with a single worker")
            ->check(CLI::Range(2, 32))
            ->capture_default_str();
        app.add_option("--execution", options->run.execution, "How the workers share the commands")
            ->check(CLI::IsMember(statemachine::execution_mode_names()))
            ->capture_default_str();
        app.add_option("--keys", options->keys,
                       "Number of keys; workloads with 1 KiB values use a tenth of them")
            ->check(CLI::Range(10'000, 10'000'000))
            ->capture_default_str();
        app.add_option("--batch", options->run.batch, "Commands per batch")
            ->check(CLI::Range(1u, statemachine::kCommandsPerBatchMax))
            ->capture_default_str();
        app.add_option("--rounds", options->run.rounds, "Number of rounds; each runs every variant")
            ->check(CLI::Range(1, 10'000))
            ->capture_default_str();
        app.add_option("--commands", options->run.commands, "Maximum number of commands in a round")
            ->check(CLI::Range(100, 1'000'000))
            ->capture_default_str();
        app.add_option("--part", options->part, "Which part of the experiment to run")
            ->check(CLI::IsMember({"all", "workloads", "scheduling"}))
            ->capture_default_str();
        app.add_option(
            "--plot", options->plot,
            "Plot the results to this PNG file, and scheduling to a second file beside it");
      },
      [options](Report& report) { return run(*options, report); }};
}

}  // namespace annulus::bench
