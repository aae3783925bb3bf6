// `annulus bench network`: DPDK over memif beside kernel UDP, on three server processes. This file
// has the options, the tables, the plot and the targets; network_run.cc measures.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/core_map.h"
#include "dataplane/dpdk/dpdk.h"
#include "perf/bench/experiment.h"
#include "perf/bench/experiments/network_run.h"
#include "perf/bench/plot.h"
#include "perf/bench/result_text.h"

namespace annulus::bench {
namespace {

using StepKind = NetworkStep::Kind;

constexpr std::size_t kPeakStep = 1;
constexpr NetworkStep kNetworkSteps[] = {{StepKind::kOneAtATime},    {StepKind::kPeak},
                                         {StepKind::kOffered, 0.25}, {StepKind::kOffered, 0.5},
                                         {StepKind::kOffered, 1},    {StepKind::kOffered, 4},
                                         {StepKind::kLoss, 0},       {StepKind::kLoss, 0.001},
                                         {StepKind::kLoss, 0.01},    {StepKind::kLoss, 0.05}};
static_assert(kNetworkSteps[kPeakStep].kind == StepKind::kPeak);

// The CPU target is stated for this command size and MTU.
constexpr std::uint32_t kTargetCommandBytes = 288;
constexpr std::uint32_t kTargetMtu = 1'500;

struct NetworkOptions {
  std::vector<std::string> transports = {"memif", "udp"};
  std::vector<std::uint32_t> mtus = {1'500, 9'000};
  std::uint32_t rounds = 3;
  std::uint32_t outstanding = 4'096;
  WorkloadOptions workload = {
      .experiment = "network",
      .load = {.value_bytes = kTargetCommandBytes - 8, .keys = 10'000, .window = 256},
      .seconds = 1.2,
      .warmup = 0.3,
      .deadline = 20 * kSecond};
};

/// All rounds of one transport at one MTU.
struct NetworkSeries {
  WorkloadOptions workload;
  std::uint32_t peak_outstanding = 0;
  std::vector<NetworkRound> rounds;

  bool is_dpdk() const { return workload.transport == "memif"; }
  std::string name() const {
    return (is_dpdk() ? "DPDK (memif), MTU " : "kernel UDP, MTU ") + std::to_string(workload.mtu);
  }
  /// The number of steps that every round has measured.
  std::size_t steps() const {
    std::size_t least = std::size(kNetworkSteps);
    for (const NetworkRound& round : rounds) least = std::min(least, round.figures.size());
    return least;
  }
  /// The spread over the rounds of what `pick` takes from a step's figures.
  template <typename Pick>
  Spread spread(std::size_t step, Pick pick) const {
    return spread_of(rounds,
                     [&](const auto& round) { return std::invoke(pick, round.figures[step]); });
  }
  Spread throughput(std::size_t step) const { return spread(step, &StepFigures::per_second); }
  double offered(std::size_t step) const {
    return spread(step, &StepFigures::offered_per_second).median;
  }
  LatencyFigures latency(std::size_t step) const {
    const auto median = [&](double LatencyFigures::*figure) {
      return spread(step, [&](const StepFigures& each) { return each.latency.*figure; }).median;
    };
    return {median(&LatencyFigures::p50_us), median(&LatencyFigures::p99_us),
            median(&LatencyFigures::p999_us), median(&LatencyFigures::max_us)};
  }
  RoleCost cost(std::size_t step, std::size_t role) const {
    const auto median = [&](double RoleCost::*figure) {
      return spread(step, [&](const StepFigures& each) { return each.costs[role].*figure; }).median;
    };
    return {median(&RoleCost::cpu_ns), median(&RoleCost::frames_sent),
            median(&RoleCost::frames_received), median(&RoleCost::bytes_sent),
            median(&RoleCost::bytes_received)};
  }
};

std::string step_name(const NetworkStep& step) {
  if (step.kind == StepKind::kOneAtATime) return "one at a time";
  if (step.kind == StepKind::kPeak) return "peak";
  char text[40];
  std::snprintf(text, sizeof text,
                step.kind == StepKind::kLoss ? "%g %% loss" : "%g %% of peak offered",
                100 * step.share);
  return text;
}

void print_conditions(const NetworkOptions& options) {
  const WorkloadOptions& workload = options.workload;
  const LoadOptions& load = workload.load;
  std::printf(
      "cluster     3 server processes with 3 acceptors and 2 replicas, durability %s\n"
      "machine     %zu CPUs, shared with the native client and, over memif, with the hub\n"
      "commands    updates of %llu keys of %u B with values of %u B, at most %u in a batch\n"
      "load        %u outstanding at the peak and under loss; at most %u when load is offered\n"
      "rounds      %u, each on a new cluster and %g s a row; figures are medians\n"
      "verified    every reply, and the replicas' states at the end of each round\n\n",
      tools::to_string(workload.durability), dataplane::this_host().cpus.size(),
      static_cast<unsigned long long>(load.keys), load.key_bytes, load.value_bytes, workload.batch,
      options.outstanding, load.clients * load.window, options.rounds, workload.seconds);
}

void print_series(const NetworkSeries& series) {
  std::printf("\n%-26s %10s %11s %10s %10s %10s %9s\n", series.name().c_str(), "offered/s",
              "commands/s", "lowest/s", "highest/s", "median, us", "p99, us");
  for (std::size_t step = 0; step < series.steps(); ++step) {
    const Spread rate = series.throughput(step);
    const LatencyFigures latency = series.latency(step);
    const auto offered = static_cast<std::uint64_t>(series.offered(step));
    std::printf("  %-24s %10s %11.0f %10.0f %10.0f %10.0f %9.0f\n",
                step_name(kNetworkSteps[step]).c_str(),
                offered == 0 ? "-" : std::to_string(offered).c_str(), rate.median, rate.least,
                rate.most, latency.p50_us, latency.p99_us);
  }
  if (series.steps() < std::size(kNetworkSteps)) {
    std::printf("  Loss was not measured, since it cannot be injected here: %s\n",
                series.rounds.front().why_no_loss.c_str());
  } else if (!series.is_dpdk()) {
    std::printf("  The loss rows run without UDP_GRO, so that packets are lost one by one.\n");
  }
  std::printf("  %-24s %10s %11s %10s %10s %10s\n", "per command at the peak", "CPU, ns",
              "frames out", "frames in", "bytes out", "bytes in");
  for (std::size_t role = 0; role < kNetworkRoles.size(); ++role) {
    const RoleCost cost = series.cost(kPeakStep, role);
    std::printf("  %-24s %10.0f %11.3f %10.3f %10.1f %10.1f\n", kNetworkRoles[role], cost.cpu_ns,
                cost.frames_sent, cost.frames_received, cost.bytes_sent, cost.bytes_received);
  }
}

Result step_result(const NetworkSeries& series, std::size_t step) {
  Result result{.experiment = "network",
                .label = series.name() + ", " + step_name(kNetworkSteps[step]),
                .config = describe(series.workload, series.workload.load.mix),
                .per_second = series.throughput(step).median,
                .latency = series.latency(step),
                .hashes_compared = true,
                .state_hashes_equal = true};  // A round fails if they are not.
  result.config["peak_outstanding"] = std::to_string(series.peak_outstanding);
  result.config["rounds"] = std::to_string(series.rounds.size());
  if (const double offered = series.offered(step); offered > 0) {
    result.config["rate"] = std::to_string(offered);
  }
  note(result, "commands_per_second", series.throughput(step));
  return result;
}

Status record_series(const NetworkSeries& series, Report& report) {
  for (std::size_t step = 0; step < series.steps(); ++step) {
    Result result = step_result(series, step);
    for (std::size_t role = 0; role < kNetworkRoles.size(); ++role) {
      const std::string name = kNetworkRoles[role];
      const RoleCost cost = series.cost(step, role);
      result.cpu_ns_per_command[name] = cost.cpu_ns;
      result.extra[name + "_frames_sent_per_command"] = cost.frames_sent;
      result.extra[name + "_frames_received_per_command"] = cost.frames_received;
      result.extra[name + "_bytes_sent_per_command"] = cost.bytes_sent;
      result.extra[name + "_bytes_received_per_command"] = cost.bytes_received;
    }
    if (Status recorded = report.record(result); !recorded) return recorded;
  }
  return {};
}

void plot_series(const NetworkSeries& series, std::vector<Panel>& panels) {
  const Panel by_load{"Throughput against offered load", "offered, 1,000 commands/s",
                      "1,000 commands/s"};
  const Panel latency{"Latency against offered load, below the peak", "offered, 1,000 commands/s",
                      "p99, microseconds"};
  const Panel by_loss{"Throughput against packet loss", "loss, %", "1,000 commands/s"};
  for (std::size_t step = 0; step < series.steps(); ++step) {
    const auto [kind, share] = kNetworkSteps[step];
    const double rate = series.throughput(step).median / 1e3;
    if (kind == StepKind::kLoss) add_point(panels, by_loss, series.name(), 100 * share, rate);
    if (kind != StepKind::kOffered) continue;
    const double offered = series.offered(step) / 1e3;
    add_point(panels, by_load, series.name(), offered, rate);
    if (share < 1) add_point(panels, latency, series.name(), offered, series.latency(step).p99_us);
  }
}

/// The peak of a DPDK series, with the targets that apply to it.
Result target_result(const NetworkSeries& dpdk, const std::vector<NetworkSeries>& all) {
  Result result = step_result(dpdk, kPeakStep);
  result.label = dpdk.name() + ", targets";
  for (const NetworkSeries& udp : all) {
    if (udp.is_dpdk() || udp.workload.mtu != dpdk.workload.mtu) continue;
    const double ratio = result.per_second / udp.throughput(kPeakStep).median;
    result.extra["times_kernel_udp"] = ratio;
    result.targets.push_back({"at least 1.5 times kernel UDP's throughput at the same MTU",
                              "no system call and no kernel network stack", ratio >= 1.5});
  }
  double busiest_ns = 0;
  for (std::size_t role = 0; role + 1 < kNetworkRoles.size(); ++role) {
    busiest_ns = std::max(busiest_ns, dpdk.cost(kPeakStep, role).cpu_ns);
  }
  result.extra["busiest_role_cpu_ns_per_command"] = busiest_ns;
  const LoadOptions& load = dpdk.workload.load;
  if (dpdk.workload.mtu == kTargetMtu && load.key_bytes + load.value_bytes == kTargetCommandBytes) {
    result.targets.push_back({"the cluster's busiest role at most 150 ns of CPU a 288-byte command",
                              "6.6 M/s on a core of its own", busiest_ns <= 150});
  }
  return result;
}

annulus::Result<std::vector<NetworkSeries>> measure_network(const NetworkOptions& options) {
  std::vector<NetworkSeries> all;
  for (const std::uint32_t mtu : options.mtus) {
    for (const std::string& transport : options.transports) {
      NetworkSeries series{options.workload, options.outstanding, {}};
      series.workload.transport = transport;
      series.workload.mtu = mtu;
      if (series.is_dpdk() && !dataplane::built_with_dpdk()) {
        std::printf("skipped %s: this program was built without DPDK\n", series.name().c_str());
      } else {
        all.push_back(std::move(series));
      }
    }
  }
  if (all.empty()) return Error{"nothing is left to measure; add --transport udp"};
  // The series take turns, so that a slow spell of the machine does not hit only one of them.
  for (std::uint32_t round = 1; round <= options.rounds; ++round) {
    for (NetworkSeries& series : all) {
      std::printf("round %u of %u: %s\n", round, options.rounds, series.name().c_str());
      auto measured = run_network_round(series.workload, series.peak_outstanding, kNetworkSteps);
      if (!measured) return Error{series.name() + ": " + measured.error().message};
      series.rounds.push_back(std::move(measured).value());
    }
  }
  return all;
}

Status run_network(const NetworkOptions& options, std::vector<Panel>& panels, Report& report) {
  print_conditions(options);
  const auto all = measure_network(options);
  if (!all) return all.error();
  for (const NetworkSeries& series : all.value()) {
    print_series(series);
    plot_series(series, panels);
    if (Status recorded = record_series(series, report); !recorded) return recorded;
  }
  std::printf(
      "\nA role's figures are those of its busiest node. CPU time is spent in turns that did work,"
      "\nsystem calls and preemption included; the client's includes generating the load.\n\n");
  for (const NetworkSeries& series : all.value()) {
    if (!series.is_dpdk()) continue;
    Result peak = target_result(series, all.value());
    if (Status recorded = report.record(peak); !recorded) return recorded;
    peak.label = series.name() + ", peak";
    std::printf("%s\n", result_text(peak).c_str());
  }
  return {};
}

void add_network_options(CLI::App& app, NetworkOptions& options) {
  WorkloadOptions& workload = options.workload;
  app.add_option("--transport", options.transports, "memif (DPDK), udp, or both")
      ->check(CLI::IsMember({"memif", "udp"}));
  app.add_option("--mtu", options.mtus, "One or more MTUs to measure")
      ->check(CLI::Range(dataplane::kMtuMin, 9'000u));
  add_rounds_option(app, options.rounds,
                    "Number of clusters to measure for each transport and MTU");
  app.add_option("--seconds", workload.seconds, "Seconds to measure at each load")
      ->check(CLI::Range(0.01, 3'600.0));
  app.add_option("--warmup", workload.warmup, "Seconds of warm-up before each measurement")
      ->check(CLI::Range(0.0, 3'600.0));
  app.add_option("--value-bytes", workload.load.value_bytes,
                 "Size of each value in bytes; keys have 8 bytes")
      ->check(CLI::Range(8, 16'384));
  app.add_option("--keys", workload.load.keys, "Number of keys")
      ->check(CLI::Range(2, 1'000'000'000));
  app.add_option("--batch", workload.batch, "Maximum number of commands in a batch")
      ->check(CLI::Range(1, 1'000));
  app.add_option("--outstanding", options.outstanding,
                 "Outstanding commands at the peak and under loss")
      ->check(CLI::Range(1u, workload.load.clients * workload.load.window));
}

}  // namespace

Experiment network_experiment() {
  const auto options = std::make_shared<NetworkOptions>();
  const auto panels = std::make_shared<std::vector<Panel>>();
  return with_plot(
      {"network",
       "Compare three server processes over DPDK (memif) and over kernel UDP: throughput against "
       "load and loss, latency, and each role's cost",
       "220 s", [options](CLI::App& app) { add_network_options(app, *options); },
       [options, panels](Report& report) { return run_network(*options, *panels, report); }},
      panels);
}

}  // namespace annulus::bench
