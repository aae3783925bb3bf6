// `annulus bench security`: the throughput of three server processes without a secret, with
// authentication and with encryption. network_run.cc measures.
#include <CLI/CLI.hpp>
#include <array>
#include <cstdio>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/dpdk/dpdk.h"
#include "perf/bench/experiment.h"
#include "perf/bench/experiments/network_run.h"

namespace annulus::bench {
namespace {

struct ProtectionLevel {
  const char* label;
  bool secret;
  bool encrypt;
  int cost_percent_max;
};
constexpr std::array<ProtectionLevel, 3> kProtectionLevels = {{{"no secret", false, false, 0},
                                                               {"authenticated", true, false, 10},
                                                               {"encrypted", true, true, 20}}};

struct SecurityOptions {
  std::uint32_t rounds = 7;
  WorkloadOptions workload = {.experiment = "security",
                              .load = {.value_bytes = 280, .keys = 10'000, .window = 256},
                              .transport = dataplane::built_with_dpdk() ? "memif" : "udp",
                              .mtu = 1'500,
                              .seconds = 1.5,
                              .warmup = 0.3,
                              .deadline = 20 * kSecond};
};

/// Compares each round with the same round without a secret, which ran just before it.
Result protection_result(const SecurityOptions& options, const ProtectionLevel& level,
                         const std::vector<StepFigures>& rounds,
                         const std::vector<StepFigures>& unprotected) {
  Result result;
  result.experiment = options.workload.experiment;
  result.label = level.label;
  result.config = describe(options.workload, options.workload.load.mix);
  result.per_second = spread_of(rounds, &StepFigures::per_second).median;
  result.has_latency = false;
  result.hashes_compared = result.state_hashes_equal = true;  // Otherwise the round has failed.
  for (std::size_t role = 0; role < kNetworkRoles.size(); ++role) {
    result.cpu_ns_per_command[kNetworkRoles[role]] =
        spread_of(rounds, [&](const StepFigures& round) {
          return round.costs[role].cpu_ns;
        }).median;
  }
  if (!level.secret) return result;
  std::vector<double> costs;
  for (std::size_t i = 0; i < rounds.size(); ++i) {
    costs.push_back(100 * (1 - rounds[i].per_second / unprotected[i].per_second));
  }
  const Spread cost = spread_of(costs);
  note(result, "cost_percent", cost);
  if (options.workload.transport == "memif") {
    result.targets.push_back(
        {"costs at most " + std::to_string(level.cost_percent_max) + " % of the throughput",
         "one pass of AES-GCM over each packet at each end",
         cost.median <= level.cost_percent_max});
  }
  return result;
}

Status run_security(const SecurityOptions& options, Report& report) {
  constexpr std::uint32_t kOutstanding = 4'096;
  constexpr std::array<NetworkStep, 1> kPeakOnly = {{{NetworkStep::Kind::kPeak}}};
  std::array<std::vector<StepFigures>, kProtectionLevels.size()> figures;
  // The levels take turns, so that a slow spell of the machine does not hit only one of them.
  for (std::uint32_t round = 1; round <= options.rounds; ++round) {
    for (std::size_t i = 0; i < kProtectionLevels.size(); ++i) {
      const ProtectionLevel& level = kProtectionLevels[i];
      WorkloadOptions workload = options.workload;
      workload.secret = level.secret;
      workload.encrypt = level.encrypt;
      std::printf("round %u of %u: %s\n", round, options.rounds, level.label);
      const auto measured = run_network_round(workload, kOutstanding, kPeakOnly);
      if (!measured) return Error{std::string(level.label) + ": " + measured.error().message};
      figures[i].push_back(measured->figures.front());
    }
  }
  for (std::size_t i = 0; i < kProtectionLevels.size(); ++i) {
    const Result result = protection_result(options, kProtectionLevels[i], figures[i], figures[0]);
    if (Status added = report.add(result); !added) return added;
  }
  return {};
}

void add_security_options(CLI::App& app, SecurityOptions& options) {
  WorkloadOptions& workload = options.workload;
  app.add_option("--transport", workload.transport, "memif (DPDK) or udp")
      ->check(CLI::IsMember({"memif", "udp"}));
  add_rounds_option(app, options.rounds, "Number of clusters to measure of each kind");
  app.add_option("--seconds", workload.seconds, "Seconds to measure each cluster")
      ->check(CLI::Range(0.01, 3'600.0));
  app.add_option("--warmup", workload.warmup, "Seconds of warm-up before each measurement")
      ->check(CLI::Range(0.0, 3'600.0));
  app.add_option("--value-bytes", workload.load.value_bytes,
                 "Size of each value in bytes; keys have 8 bytes")
      ->check(CLI::Range(8, 16'384));
}

}  // namespace

Experiment security_experiment() {
  const auto options = std::make_shared<SecurityOptions>();
  return {"security",
          "Compare the throughput of three server processes at an MTU of 1,500 without a secret, "
          "with authentication and with encryption",
          "70 s", [options](CLI::App& app) { add_security_options(app, *options); },
          [options](Report& report) { return run_security(*options, report); }};
}

}  // namespace annulus::bench
