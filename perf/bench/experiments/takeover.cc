// What clients notice when the coordinator's process is killed: clusters with a process a node,
// over udp and over memif, killed once each. Memory acceptors cannot come back with their votes, so
// each kill has a cluster of its own.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <atomic>
#include <chrono>
#include <csignal>
#include <fstream>
#include <memory>
#include <nlohmann/json.hpp>
#include <thread>
#include <vector>

#include "dataplane/clock.h"
#include "perf/bench/experiment.h"
#include "perf/bench/harness/child.h"
#include "perf/bench/load/open_loop.h"
#include "tools/cli/process/reserved_ports.h"
#include "tools/cli/telemetry/telemetry.h"

namespace annulus::bench {
namespace {

constexpr std::uint32_t kTakeoverAcceptors = 3;
constexpr int kTakeoverPatienceSeconds = 60;
constexpr Nanos kBefore = kSecond;  // of load ahead of the fault
constexpr Nanos kAfter = 2 * kSecond;
constexpr std::chrono::seconds kTelling{20};  // for a node to tell what it has counted

struct TakeoverOptions {
  std::uint32_t faults = 20;  // of each transport
  std::uint32_t rate = 1'000;
  std::vector<std::string> transports = {"udp", "memif"};
};

/// A cluster serves as soon as most of them run; without the others it would not survive the fault.
Status await_acceptors(const std::string& directory) {
  Status last;
  for (int tries = 0; tries < 20 * kTakeoverPatienceSeconds; ++tries) {
    last = {};
    for (std::uint32_t i = 1; i <= kTakeoverAcceptors && last; ++i) {
      const std::string name = "acceptor" + std::to_string(i);
      const auto told =
          tools::fetch_telemetry(tools::telemetry_path(directory, name), "/json", kTelling);
      if (!told) last = told.error();
    }
    if (last) return {};
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
  return last;
}

/// The acceptor that has made the most proposals: each cluster has had one coordinator so far.
annulus::Result<std::string> coordinator(const std::string& directory) {
  std::string best;
  std::uint64_t most = 0;
  for (std::uint32_t i = 1; i <= kTakeoverAcceptors; ++i) {
    const std::string name = "acceptor" + std::to_string(i);
    auto text = tools::fetch_telemetry(tools::telemetry_path(directory, name), "/json", kTelling);
    if (!text) return text.error();
    const auto json = nlohmann::json::parse(text.value(), nullptr, false);
    if (json.is_discarded()) return Error{name + ": its telemetry is not JSON"};
    for (const auto& group : json["groups"]) {
      if (group["stage"] != "coordinator") continue;
      const std::uint64_t proposals = group["values"]["proposals"];
      if (proposals > most) best = name;
      most = std::max(most, proposals);
    }
  }
  if (best.empty()) return Error{"no acceptor has proposed anything"};
  return best;
}

pid_t pid_of(const std::string& directory, const std::string& wanted) {
  std::ifstream file(directory + "/pids");
  std::string name;
  for (pid_t pid = 0; file >> name >> pid;) {
    if (name == wanted) return pid;
  }
  return 0;
}

/// What was seen of all faults, and of the time before each.
struct TakeoverSeen {
  std::vector<double> healthy_us;
  std::vector<double> took_us;  // of commands meant to start within kAfter of the fault
  std::vector<double> healthy_gaps_ms;
  std::vector<double> gaps_ms;
  std::vector<double> stalls_ms;
};

Status one_fault(const std::string& transport, const TakeoverOptions& options, TakeoverSeen& seen) {
  const ScratchDirectory directory;
  if (directory.path().empty()) return Error{"cannot create a directory in $TMPDIR or /tmp"};
  const tools::ReservedPorts reserved;
  const std::uint16_t port = reserved.first();
  Child cluster({"annulus", "dev", "--processes", "--per-node", "--transport", transport, "--dir",
                 directory.path(), "--port", std::to_string(port)});
  if (Status serves = cluster.await("ready\n", kTakeoverPatienceSeconds); !serves) return serves;
  if (Status run = await_acceptors(directory.path()); !run) return run.error();
  OpenLoop load(port, options.rate);
  dataplane::TscClock clock;
  const StallWatch stalls;
  const Nanos begun = clock.now();
  Status ran;
  // Load goes on for as long as it takes to find out whom to kill.
  std::atomic<Nanos> until{begun + kBefore + kTakeoverAcceptors * kSecond * kTelling.count() +
                           kAfter};
  std::thread client([&] { ran = load.run(until); });
  std::this_thread::sleep_for(std::chrono::nanoseconds(kBefore));
  const auto victim = coordinator(directory.path());
  const pid_t pid = victim ? pid_of(directory.path(), victim.value()) : 0;
  const Nanos fault = clock.now();
  if (pid > 0) kill(pid, SIGKILL);
  until.store(fault + kAfter, std::memory_order_relaxed);
  client.join();
  if (!victim) return victim.error();
  if (pid <= 0) return Error{directory.path() + "/pids does not list " + victim.value()};
  if (!ran) return ran.error();
  if (Status kept = load.check_values(); !kept) return kept.error();
  const Nanos settled = begun + kBefore / 4;
  std::ranges::copy(load.took_us(settled, fault), std::back_inserter(seen.healthy_us));
  std::ranges::copy(load.took_us(fault, fault + kAfter), std::back_inserter(seen.took_us));
  seen.healthy_gaps_ms.push_back(longest_gap_ms(load.completions(), settled, fault));
  seen.gaps_ms.push_back(longest_gap_ms(load.completions(), fault, fault + OpenLoop::kAnswered));
  seen.stalls_ms.push_back(stalls.longest_ms());
  return {};
}

Status run_transport(const std::string& transport, const TakeoverOptions& options, Report& report) {
  TakeoverSeen all;
  for (std::uint32_t i = 0; i < options.faults; ++i) {
    if (Status seen = one_fault(transport, options, all); !seen) return seen;
  }
  Result result;
  result.experiment = "takeover";
  result.label = "coordinator's process killed, " + transport;
  result.per_second = options.rate;
  result.config = {{"transport", transport},
                   {"durability", "memory"},
                   {"acceptors", std::to_string(kTakeoverAcceptors)},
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

Experiment takeover_experiment() {
  const auto options = std::make_shared<TakeoverOptions>();
  return {
      "takeover",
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
