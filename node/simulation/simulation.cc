#include "node/simulation.h"

#include <cstdio>

#include "node/assembly/version_support.h"
#include "node/simulation/run_checker.h"
#include "node/simulation/simulated_run.h"

namespace annulus::tools {
namespace {

std::string check_options(const ServiceMaker& service, const SimulationOptions& options) {
  if (!service.make) return "ServiceMaker::make is not set";
  if (Status valid = check_versions(service.name, service.versions); !valid) {
    return valid.error().message;
  }
  if (!options.generate) return "SimulationOptions::generate is not set";
  if (options.runs == 0 || options.commands == 0 || options.memory_mb == 0) {
    return "runs, commands and memory_mb in SimulationOptions must be at least 1";
  }
  if (options.clock_span.count() < 0 || options.clock_span > std::chrono::years(100)) {
    return "SimulationOptions::clock_span must be between 0 and 100 years";
  }
  return "";
}

/// Returns what is wrong with the run of `report.seed`, or "".
std::string run_and_check(const ServiceMaker& service, const SimulationOptions& options,
                          SimulationReport& report) {
  SimulatedRun run(service, options, report);
  const std::string stopped = run.run();
  RunChecker checker(service, options, run.history());
  std::string symptom = checker.check_replies();
  if (symptom.empty() && !stopped.empty()) symptom = checker.explain_stop(stopped);
  for (std::uint32_t i = 0; i < SimulatedNodes::kReplicas && symptom.empty(); ++i) {
    symptom = checker.check_final_state(run.nodes().service(i));
  }
  checker.add_to(report);
  if (symptom.empty() && report.seed != options.seed) return "";
  // These checks are slow, but they find the cause, which may lie long before its symptom.
  std::string cause = checker.check_determinism();
  if (cause.empty()) cause = checker.check_copies();
  return cause.empty() ? symptom : cause;
}

std::string run_all(const ServiceMaker& service, const SimulationOptions& options,
                    SimulationReport& report) {
  for (std::uint32_t i = 0; i < options.runs; ++i) {
    report.seed = options.seed + i;
    const std::string seed = std::to_string(report.seed);
    // The seed comes first, in case the service crashes the process.
    std::fprintf(stderr, "%s: simulating seed %s\n", service.name.c_str(), seed.c_str());
    const std::string fault = run_and_check(service, options, report);
    if (!fault.empty()) return fault + ". To repeat this run, set .seed = " + seed;
  }
  if (report.refused < report.commands) return "";
  return "service '" + service.name +
         "' has refused every command, so nothing was tested; check the generator";
}

std::string summarize(const SimulationReport& report) {
  using std::to_string;
  return "passed " + to_string(report.commands) + " commands (" + to_string(report.refused) +
         " refused) and " + to_string(report.timers) + " timers (" +
         to_string(report.failed_timers) + " failed), with " + to_string(report.lost_packets) +
         " lost packets, " + to_string(report.crashes) + " crashes, " +
         to_string(report.recoveries) + " recoveries and " + to_string(report.rollbacks) +
         " rollbacks";
}

}  // namespace

SimulationReport simulate(const ServiceMaker& service, const SimulationOptions& options) {
  SimulationReport report;
  report.failure = check_options(service, options);
  if (report.ok()) report.failure = run_all(service, options, report);
  const std::string outcome = report.ok() ? summarize(report) : "FAILED: " + report.failure;
  std::fprintf(stderr, "%s: %s\n", service.name.c_str(), outcome.c_str());
  return report;
}

}  // namespace annulus::tools
