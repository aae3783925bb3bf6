// `annulus bench emulate`: the emulation's points for several loads and sizes of servers, and its
// comparison with real runs.
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <array>
#include <csignal>
#include <cstdio>
#include <iterator>
#include <memory>
#include <optional>

#include "dataplane/core_map.h"
#include "perf/bench/emulation/emulation_results.h"
#include "perf/bench/experiment.h"
#include "perf/bench/result_text.h"
#include "statemachine/execution/engine_options.h"

namespace annulus::bench {
namespace {

struct EmulateChoices {
  EmulationOptions point{.keys = 1'000'000};
  std::vector<double> rates = {0};
  // An open loop has other defaults for these two.
  std::optional<std::uint32_t> rounds;
  std::optional<double> warmup_seconds;
  std::vector<std::string> loads = {"updates-288"};
  std::vector<std::uint32_t> cores = {4, 16, 32};
  std::string reads = "index";
  std::string durability = "disk";
  std::string state_disk = "shared";
  bool compares_with_real = false;
  std::uint32_t pairs = 5;
};

/// The tail needs a state whose checkpoints are under way, and enough rounds for their median.
void set_rate(const EmulateChoices& choices, double rate, EmulationOptions& options) {
  options.rate = rate;
  options.rounds = choices.rounds.value_or(rate != 0 ? 10 : choices.point.rounds);
  options.warmup_seconds =
      choices.warmup_seconds.value_or(rate != 0 ? 1 : choices.point.warmup_seconds);
}

void print_point(const EmulationOptions& options, const EmulatedFigures& figures) {
  const Spread rate = rate_of(options, figures);
  const Spread p999 = p999_of(options, figures);
  const LatencyFigures& latency = figures.latency;
  const std::string offered =
      options.rate != 0 ? ", of " + grouped_text(options.rate) + " offered" : "";
  std::printf("\n%s on %u servers of %u cores: %s commands/s (%s to %s)%s\n",
              std::string(options.load.name).c_str(), options.servers(), options.cores,
              grouped_text(rate.median).c_str(), grouped_text(rate.least).c_str(),
              grouped_text(rate.most).c_str(), offered.c_str());
  std::printf("  Latency: median %.0f us, p99 %.0f, p99.9 %.0f, maximum %.0f.\n", latency.p50_us,
              latency.p99_us, latency.p999_us, latency.max_us);
  std::printf("  The p99.9 of a round is %.0f us (%.0f to %.0f), or %.2f times the median.\n",
              p999.median, p999.least, p999.most, p999.median / latency.p50_us);
  // An open loop that gets what it offers has met no limit.
  if (options.rate == 0 || rate.median < 0.98 * options.rate) {
    std::printf("  The limit is %s.\n", figures.limit.data());
  }
  std::printf("  Busiest core %.0f %%, link %.0f %%, disk %.0f %%; %s drops; %s page faults/s.\n",
              100 * figures.core_share, 100 * figures.link_share, 100 * figures.disk_share,
              grouped_text(static_cast<double>(figures.packets_dropped)).c_str(),
              grouped_text(figures.page_faults_per_second).c_str());
  std::printf("  %-10s %7s %13s %8s %13s %13s %14s\n", "stage", "threads", "ns a command",
              "busiest", "longest turn", "long turns/s", "page faults/s");
  for (const EmulatedFigures::Role& role : figures.roles) {
    if (role.threads == 0) continue;
    std::printf("  %-10s %7u %13s %6.0f %% %10.0f us %13.0f %14s\n", role.name.data(), role.threads,
                grouped_text(role.ns_per_command).c_str(), 100 * role.busiest_share,
                static_cast<double>(role.longest_turn) / kMicrosecond, role.long_turns_per_second,
                grouped_text(role.page_faults_per_second).c_str());
  }
  if (figures.loaded_bytes != 0) {
    std::printf("  A restarted replica has loaded %.0f MB in %.0f ms.\n",
                static_cast<double>(figures.loaded_bytes) / 1e6,
                static_cast<double>(figures.load_time) / kMillisecond);
  }
  std::fflush(stdout);
}

Status emulate_rates(const EmulateChoices& choices, EmulationOptions options, Report& report) {
  for (const double rate : choices.rates) {
    set_rate(choices, rate, options);
    const auto figures = emulate(options);
    if (!figures) return figures.error();
    print_point(options, *figures);
    if (Status kept = report.record(emulated_result(options, *figures)); !kept) return kept;
  }
  return {};
}

Status emulate_points(const EmulateChoices& choices, Report& report) {
  EmulationOptions options = choices.point;
  options.has_disks = choices.durability == "disk";
  using enum EmulationOptions::StateDisk;
  options.state_disk = choices.state_disk == "shared" ? kShared
                       : choices.state_disk == "own"  ? kOwn
                                                      : kNone;
  if (options.restarts_replica && (!options.has_disks || options.state_disk == kNone)) {
    return Error{
        "--restart needs checkpoints; leave out --durability memory and --state-disk none"};
  }
  options.orders_reads = choices.reads == "ordered";
  if (options.servers() > EmulationOptions::kServersMax) {
    return Error{"--groups times --replicas may be at most " +
                 std::to_string(EmulationOptions::kServersMax)};
  }
  for (const std::string& load : choices.loads) {
    const EmulatedLoad::Kind kind = emulated_load_named(load).kind;
    if (options.ttl_seconds == 0 || kind == EmulatedLoad::Kind::kUpdates ||
        kind == EmulatedLoad::Kind::kRedisSets)
      continue;
    return Error{"--ttl needs a load of updates, or redis-set; leave it out for " + load};
  }
  print_conditions(options);
  for (const std::string& load : choices.loads) {
    options.load = emulated_load_named(load);
    for (const std::uint32_t cores : choices.cores) {
      options.cores = cores;
      if (Status done = emulate_rates(choices, options, report); !done) return done;
    }
  }
  return {};
}

/// A real run keeps two CPUs busy, and they slow each other down if they share a physical core or a
/// cache. So the emulation that it is compared with has a copy of itself running beside it.
annulus::Result<EmulatedFigures> emulate_beside_copy(const EmulationOptions& options) {
  std::fflush(nullptr);
  const pid_t copy = fork();
  CHECK(copy >= 0);
  if (copy == 0) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    _exit(emulate(options) ? 0 : 1);
  }
  auto figures = emulate(options);
  CHECK(waitpid(copy, nullptr, 0) == copy);
  return figures;
}

/// Real threads have no links and no disks, so the emulation gets links that cost nothing. The two
/// take turns, because the speed of a virtual machine changes within seconds.
Status compare_with_real(const EmulateChoices& choices, Report& report) {
  using enum EmulationOptions::Placement;
  if (dataplane::this_host().cpus.size() < 2) {
    return Error{"--compare-with-real needs two CPUs, and this process may use only one"};
  }
  EmulationOptions options = choices.point;
  set_rate(choices, 0, options);
  options.cores = options.clients = options.groups = 1;
  options.replicas = EmulationOptions::kAcceptors;
  options.has_disks = options.restarts_replica = false;
  options.gigabits_per_second = 1e6;
  options.round_trip_us = 0;
  std::printf("Three servers in memory and one client, all on two cores; commands/s\n");
  std::printf("%-14s %33s %33s %7s %7s\n", "load", "real", "emulated", "medians", "fastest");
  for (const std::string& load : choices.loads) {
    options.load = emulated_load_named(load);
    std::array<std::vector<double>, 2> rounds;  // real, and emulated
    for (std::uint32_t run = 0; run < 2 * choices.pairs; ++run) {
      const bool is_real = run % 2 == 0;
      options.placement = is_real ? kTwoRealCores : kTwoEmulatedCores;
      const auto figures = is_real ? emulate(options) : emulate_beside_copy(options);
      if (!figures) return figures.error();
      std::copy_n(figures->per_second.begin(), options.rounds, std::back_inserter(rounds[run % 2]));
      if (Status kept = report.record(emulated_result(options, *figures)); !kept) return kept;
    }
    const std::array rates{spread_of(rounds[0]), spread_of(rounds[1])};
    std::printf("%-14s", load.c_str());
    for (const Spread& rate : rates) {
      const std::string text = grouped_text(rate.median) + " (" + grouped_text(rate.least) +
                               " to " + grouped_text(rate.most) + ")";
      std::printf(" %33s", text.c_str());
    }
    std::printf(" %7.2f %7.2f\n", rates[1].median / rates[0].median, rates[1].most / rates[0].most);
  }
  return {};
}

void add_device_options(CLI::App& app, EmulateChoices& choices) {
  EmulationOptions& point = choices.point;
  app.add_option("--gbits", point.gigabits_per_second, "Rate of each link in Gbit/s")
      ->check(CLI::Range(0.1, 10'000.0));
  app.add_option("--round-trip-us", point.round_trip_us, "Round trip between two machines")
      ->check(CLI::Range(0.0, 10'000.0));
  app.add_option("--mtu", point.mtu, "MTU in bytes")->check(CLI::Range(1'280, 9'000));
  app.add_option("--durability", choices.durability, "Where the acceptors keep their votes")
      ->check(CLI::IsMember({"memory", "disk"}));
  app.add_option("--state-disk", choices.state_disk,
                 "Whether checkpoints share the log's disk, have their own, or are not written")
      ->check(CLI::IsMember({"shared", "own", "none"}));
  app.add_flag("--restart", point.restarts_replica,
               "Then restart a replica and time its load, or with --rates restart it under load");
  app.add_option("--disk-mb-per-second", point.disk_mb_per_second, "Rate of each server's disk")
      ->check(CLI::Range(10.0, 1'000'000.0));
  app.add_option("--disk-latency-us", point.disk_latency_us, "Time until a write is durable")
      ->check(CLI::Range(0.0, 20'000.0));
  app.add_option("--disk-tail-us", point.disk_tail_us,
                 "How much longer one transfer in a thousand takes")
      ->check(CLI::Range(0.0, 100'000.0));
}

void add_emulate_options(CLI::App& app, EmulateChoices& choices) {
  EmulationOptions& point = choices.point;
  std::vector<std::string> loads;
  for (const EmulatedLoad& load : kEmulatedLoads) loads.emplace_back(load.name);
  app.add_option("--load", choices.loads, "The loads, separated by commas")
      ->delimiter(',')
      ->check(CLI::IsMember(loads));
  app.add_option("--cores", choices.cores, "The cores of each server, separated by commas")
      ->delimiter(',')
      ->check(CLI::Range(1U, EmulationOptions::kCoresMax));
  app.add_option("--groups", point.groups, "Groups of replicas, which divide the keys")
      ->check(CLI::Range(1U, EmulationOptions::kServersMax / EmulationOptions::kAcceptors));
  app.add_option("--replicas", point.replicas, "Replicas of each group, each on its own server")
      ->check(CLI::Range(EmulationOptions::kAcceptors, EmulationOptions::kServersMax));
  app.add_option("--reads", choices.reads, "Whether reads go by index, or are ordered like writes")
      ->check(CLI::IsMember({"index", "ordered"}));
  app.add_option("--workers", point.workers, "Workers of each replica; 0 is the automatic layout")
      ->check(CLI::Range(0U, statemachine::kWorkersMax));
  app.add_option("--clients", point.clients,
                 "Clients, each with a core of its own; 0 suits the load")
      ->check(CLI::Range(0U, EmulationOptions::kClientsMax));
  app.add_option("--keys", point.keys, "Number of keys")->check(CLI::Range(2, 10'000'000));
  app.add_option(
         "--rates", choices.rates,
         "Commands a second to offer in an open loop, separated by commas; 0 is a closed loop")
      ->delimiter(',')
      ->check(CLI::Range(0.0, 1e8));
  app.add_option("--ttl", point.ttl_seconds, "Seconds after which written keys expire; 0 is never")
      ->check(CLI::Range(0U, 86'400U));
  app.add_option("--race", point.races, "Whether servers with a core for each stage race");
  app.add_option("--speculation", point.speculates, "Execute commands before they are decided");
  add_device_options(app, choices);
  app.add_option("--seconds", point.round_seconds, "Emulated seconds of each round")
      ->check(CLI::Range(0.001, 60.0));
  app.add_option("--warmup", choices.warmup_seconds,
                 "Emulated seconds before the first round: 0.1, or 1 with --rates")
      ->check(CLI::Range(0.0, 60.0));
  app.add_option("--rounds", choices.rounds, "Rounds of each point: 3, or 10 with --rates")
      ->check(CLI::Range(1U, EmulationOptions::kRoundsMax));
  app.add_flag("--counters", point.prints_counters, "Print the counters that the rounds changed");
  app.add_flag("--compare-with-real", choices.compares_with_real,
               "Run each load on two real cores, and on two emulated ones");
  app.add_option("--pairs", choices.pairs, "Real and emulated runs of each load in that comparison")
      ->check(CLI::Range(1U, 100U));
}

}  // namespace

Experiment emulate_experiment() {
  const auto choices = std::make_shared<EmulateChoices>();
  return {"emulate",
          "Emulate DPDK servers with cores, links and disks of their own, and name their limit",
          "1 min", [choices](CLI::App& app) { add_emulate_options(app, *choices); },
          [choices](Report& report) {
            return choices->compares_with_real ? compare_with_real(*choices, report)
                                               : emulate_points(*choices, report);
          }};
}

}  // namespace annulus::bench
