// What `annulus bench` offers: each experiment with its options and a run that hands over results
// as they come.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/result.h"
#include "perf/bench/report.h"

namespace CLI {
class App;
}

namespace annulus::bench {

struct Experiment {
  std::string name;
  std::string summary;
  std::string duration;  // with its defaults, for `annulus bench list`
  std::function<void(CLI::App&)> add_options;
  std::function<Status(Report&)> run;
};

/// Adds the subcommand; `status` becomes the process's exit status when it has run.
void add_bench_command(CLI::App& app, int& status);
void add_rounds_option(CLI::App& app, std::uint32_t& rounds,
                       const char* help = "Number of rounds; each runs every variant");

Experiment load_experiment();
Experiment workload_experiment();
Experiment execution_experiment();
Experiment updates_experiment();
Experiment latency_experiment();
Experiment cluster_experiment();
Experiment types_experiment();
Experiment emulate_experiment();
Experiment jobs_experiment();
Experiment elements_experiment();
Experiment upgrade_experiment();
Experiment network_experiment();
Experiment security_experiment();
Experiment recovery_experiment();
Experiment checkpoint_experiment();
Experiment backup_experiment();
Experiment compression_experiment();
Experiment papers_experiment();
Experiment partitions_experiment();
Experiment speculation_experiment();
/// Runs for as long as `minutes` says, which is an option of it.
Experiment memory_experiment(std::shared_ptr<std::uint32_t> minutes);

}  // namespace annulus::bench
