// What clients notice when the coordinator's process is killed: clusters with a process a node,
// over udp and over memif, killed once each. Memory acceptors cannot come back with their votes, so
// each kill has a cluster of its own.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <chrono>
#include <csignal>
#include <fstream>
#include <memory>
#include <thread>
#include <vector>

#include "dataplane/clock.h"
#include "node/server/telemetry/telemetry.h"
#include "perf/bench/experiment.h"
#include "perf/bench/harness/child.h"
#include "perf/bench/harness/counter_values.h"
#include "perf/bench/load/disruption.h"
#include "tools/cli/process/reserved_ports.h"

namespace annulus::bench {
namespace {

constexpr std::uint32_t kFailoverAcceptors = 3;
constexpr int kFailoverPatienceSeconds = 60;

struct FailoverOptions {
  std::uint32_t faults = 20;  // of each transport
  std::uint32_t rate = 1'000;
  std::vector<std::string> transports = {"udp", "memif"};
};

/// How many values each acceptor has proposed.
annulus::Result<std::vector<std::uint64_t>> fetch_proposals(const std::string& directory) {
  CounterValues values;
  for (std::uint32_t i = 1; i <= kFailoverAcceptors; ++i) {
    const Status fetched = values.fetch(directory, "acceptor" + std::to_string(i));
    if (!fetched) return fetched.error();
  }
  auto proposals = values.each("coordinator", "proposals");
  if (!proposals || proposals->size() == kFailoverAcceptors) return proposals;
  return Error{"an acceptor has not started"};
}

/// A cluster serves as soon as most of them run; without the others it would not survive the fault.
Status await_acceptors(const std::string& directory) {
  for (int tries = 1;; ++tries) {
    const auto proposals = fetch_proposals(directory);
    if (proposals) return {};
    if (tries == 20 * kFailoverPatienceSeconds) return proposals.error();
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
}

/// Finds the acceptor that has made the most proposals, since there has been one coordinator so
/// far.
Status find_coordinator_process(const std::string& directory, pid_t& pid) {
  const auto proposals = fetch_proposals(directory);
  if (!proposals) return proposals.error();
  const auto most = std::ranges::max_element(*proposals);
  if (*most == 0) return Error{"no acceptor has proposed anything"};
  const std::string wanted = "acceptor" + std::to_string(most - proposals->begin() + 1);
  std::ifstream file(directory + "/pids");
  for (std::string name; file >> name >> pid;) {
    if (name == wanted && pid > 0) return {};
  }
  return Error{directory + "/pids does not list " + wanted};
}

Status one_fault(const std::string& transport, const FailoverOptions& options,
                 DisruptionFigures& seen) {
  const ScratchDirectory directory;
  if (directory.path().empty()) return Error{"cannot create a directory in $TMPDIR or /tmp"};
  const tools::ReservedPorts reserved;
  const std::uint16_t port = reserved.first();
  Child cluster({"annulus", "dev", "--processes", "--per-node", "--transport", transport, "--dir",
                 directory.path(), "--port", std::to_string(port)});
  if (Status serves = cluster.await("ready\n", kFailoverPatienceSeconds); !serves) return serves;
  if (Status run = await_acceptors(directory.path()); !run) return run.error();
  pid_t victim = 0;
  const auto find_victim = [&] { return find_coordinator_process(directory.path(), victim); };
  const auto kill_victim = [&] {
    kill(victim, SIGKILL);
    return Status();
  };
  return measure_disruption({port, options.rate, kSecond, 2 * kSecond, find_victim, kill_victim},
                            seen);
}

Status run_transport(const std::string& transport, const FailoverOptions& options, Report& report) {
  DisruptionFigures all;
  for (std::uint32_t i = 0; i < options.faults; ++i) {
    if (Status seen = one_fault(transport, options, all); !seen) return seen;
  }
  Result result;
  result.experiment = "failover";
  result.label = "coordinator's process killed, " + transport;
  result.per_second = options.rate;
  result.config = {{"transport", transport},
                   {"durability", "memory"},
                   {"acceptors", std::to_string(kFailoverAcceptors)},
                   {"replicas", "2"},
                   {"rate", std::to_string(options.rate)}};
  result.latency = latency_figures(all.took_us);
  result.extra = {{"faults", options.faults},
                  {"gap_p50_ms", quantile_of(all.gaps_ms, 0.5)},
                  {"gap_p99_ms", quantile_of(all.gaps_ms, 0.99)},
                  {"gap_max_ms", quantile_of(all.gaps_ms, 1)},
                  {"healthy_gap_p50_ms", quantile_of(all.healthy_gaps_ms, 0.5)},
                  {"healthy_gap_max_ms", quantile_of(all.healthy_gaps_ms, 1)},
                  {"healthy_p99_us", quantile_of(all.healthy_us, 0.99)},
                  {"machine_stall_p50_ms", quantile_of(all.stalls_ms, 0.5)},
                  {"machine_stall_max_ms", quantile_of(all.stalls_ms, 1)}};
  result.targets = {
      {"median gap at most 50 ms",
       "missed after the usual silence and twice its lateness, 10-20; elected in one round, each "
       "of "
       "four hops a turn of six processes on two cores, 4-8",
       result.extra["gap_p50_ms"] <= 50},
      {"p99 of the gaps at most 400 ms", "some rounds more, each after a stall of the machine",
       result.extra["gap_p99_ms"] <= 400}};
  return report.add(result);
}

}  // namespace

Experiment failover_experiment() {
  const auto options = std::make_shared<FailoverOptions>();
  return {
      "failover",
      "Kill the coordinator's process under open-loop load through the proxy, over udp and memif",
      "200 s",
      [options](CLI::App& app) {
        app.add_option("--faults", options->faults, "Number of faults for each transport")
            ->check(CLI::Range(1, 10'000));
        app.add_option("--rate", options->rate, "Commands per second")
            ->check(CLI::Range(10, 100'000));
        app.add_option("--transport", options->transports, "Measure only these transports")
            ->check(CLI::IsMember({"udp", "memif"}))
            ->default_str("");
      },
      [options](Report& report) -> Status {
        for (const std::string& transport : options->transports) {
          Status done = run_transport(transport, *options, report);
          if (!done) return done;
        }
        return {};
      }};
}

}  // namespace annulus::bench
