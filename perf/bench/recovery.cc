// After a power cut of everything: how long until a cluster with logs answers again, and until it
// is as fast as it was, beside redis-server with an append-only file of the same content.
#include <CLI/CLI.hpp>
#include <cstdio>
#include <memory>
#include <string>
#include <vector>

#include "node/config.h"
#include "perf/bench/durable_server.h"
#include "perf/bench/experiment.h"
#include "perf/bench/restart_under_load.h"

namespace annulus::bench {
namespace {

/// Full speed is this share of the rate before the cut, kept for so many seconds.
constexpr double kFullSpeed = 0.9;
constexpr double kFullSpeedFor = 0.25;
constexpr double kFullSpeedAwaited = 30;

struct RecoveryOptions {
  std::string part = "all";
  DurableCluster cluster;
  std::uint32_t large_mb = 8'192;
  std::uint32_t rounds = 3;
  std::uint32_t writes = 2;  // of each key: what a log holds, and a state does not
  RestartOptions restarts;
};

/// A server, and what it has done by round. Times are from the start of its process.
struct PowerCuts {
  std::string name;
  std::vector<std::string> command;
  std::vector<double> per_second;  // before the cut
  std::vector<double> port_ms;
  std::vector<double> first_ms;
  std::vector<double> first_ratios;   // to redis-server's
  std::vector<double> full_speed_ms;  // of the rounds that came to it
};

Status cut_power(const RecoveryOptions& options, PowerCuts& cuts) {
  DurableServer server;
  RedisLoad load(options.cluster.state_mb, options.cluster.value_bytes);
  if (const auto port = server.start(cuts.command, load); !port) return port.error();
  double before = 0;
  for (std::uint32_t i = 0; i < options.writes; ++i) {
    const auto written = load.write_all();
    if (!written) return written.error();
    before = written->per_second();
  }
  const auto port = server.start(cuts.command, load);
  if (!port) return port.error();
  const auto first = load.read_one();
  if (!first) return first.error();
  cuts.per_second.push_back(before);
  cuts.port_ms.push_back(*port * 1e3);
  cuts.first_ms.push_back((*port + first->seconds) * 1e3);
  const auto over = [&](const Noticed& noticed) {
    const double from = noticed.seconds - kFullSpeedFor;
    const bool full = from >= 0 && noticed.per_second(from, noticed.seconds) >= kFullSpeed * before;
    if (full) cuts.full_speed_ms.push_back(cuts.first_ms.back() + from * 1e3);
    return full || from > kFullSpeedAwaited;
  };
  if (const auto written = load.write({.until = over}); !written) return written.error();
  if (const auto right = load.read_all(); !right) return right.error();
  return {};
}

Result result_of(const PowerCuts& cuts, const RecoveryOptions& options) {
  Result result = options.cluster.result("power cut, " + std::to_string(options.cluster.state_mb) +
                                         " MB of values, " + cuts.name);
  result.unit = "commands/s before it";
  result.has_latency = false;
  result.per_second = spread_of(cuts.per_second).median;
  result.config["writes_of_each_key"] = std::to_string(options.writes);
  result.config["rounds"] = std::to_string(options.rounds);
  result.extra["port_ms"] = spread_of(cuts.port_ms).median;
  note(result, "first_answer_ms", spread_of(cuts.first_ms));
  note(result, "first_answer_ratio", spread_of(cuts.first_ratios));
  if (!cuts.full_speed_ms.empty()) note(result, "full_speed_ms", spread_of(cuts.full_speed_ms));
  result.extra["rounds_without_full_speed"] =
      static_cast<double>(options.rounds - cuts.full_speed_ms.size());
  return result;
}

Status beside_redis(const RecoveryOptions& options, Report& report) {
  if (Status found = require_program("redis-server", "redis-server"); !found) return found;
  // Synced as the cluster is; else it may lose what it has answered.
  std::vector<PowerCuts> servers = {
      {.name = "redis-server",
       .command = {"redis-server", "--bind", "127.0.0.1", "--save", "", "--appendonly", "yes",
                   "--appendfsync", "always"}}};
  servers.push_back({.name = "annulus", .command = options.cluster.command()});
  for (std::uint32_t round = 0; round < options.rounds; ++round) {
    for (PowerCuts& each : servers) {
      const Status cut = cut_power(options, each);
      if (!cut) return Error{each.name + ": " + cut.error().message};
      each.first_ratios.push_back(each.first_ms.back() / servers[0].first_ms.back());
    }
  }
  for (const PowerCuts& each : servers) {
    if (Status added = report.add(result_of(each, options)); !added) return added;
  }
  return {};
}

Status run(const RecoveryOptions& options, Report& report) {
  std::printf(
      "A replica loads its whole checkpoint and replays the log before it executes new "
      "commands.\n");
  if (options.part == "large") {
    return run_restart_sizes(options.cluster, options.large_mb, options.restarts, report);
  }
  if (Status able = expect_plot(options.restarts.plot); !able) return able;
  if (options.part == "all" || options.part == "redis") {
    if (Status done = beside_redis(options, report); !done) return done;
  }
  if (options.part == "redis") return {};
  return run_restarts(options.cluster, options.restarts, report);
}

}  // namespace

Experiment recovery_experiment() {
  const auto options = std::make_shared<RecoveryOptions>();
  return {
      "recovery",
      "Kill -9 a whole durable cluster and time its restart, compared with redis-server's "
      "append-only file and under load",
      "4 min, 22 GB of disk",
      [options](CLI::App& app) {
        app.add_option(
               "--part", options->part,
               "redis compares with redis-server, load (or modes) restarts under load, all runs "
               "both, and large compares a large state with the usual one on one replica")
            ->check(CLI::IsMember({"all", "redis", "load", "modes", "large"}))
            ->capture_default_str();
        app.add_option("--rounds", options->rounds,
                       "Number of rounds in the comparison with redis-server")
            ->check(CLI::Range(1, 1'000))
            ->capture_default_str();
        app.add_option("--state-mb,--mb", options->cluster.state_mb,
                       "Size of the state's values in MiB")
            ->check(CLI::Range(1, 100'000))
            ->capture_default_str();
        app.add_option("--value-bytes", options->cluster.value_bytes, "Size of each value in bytes")
            ->check(CLI::Range(32, 65'536))
            ->capture_default_str();
        app.add_option("--writes", options->writes,
                       "Writes per key in the comparison with redis-server")
            ->check(CLI::Range(1, 100))
            ->capture_default_str();
        app.add_option("--mode", options->cluster.recovery,
                       "The cluster's recovery mode; all of them behave as classic")
            ->check(CLI::IsMember(tools::recovery_mode_names()));
        app.add_option(
               "--old-batches", options->restarts.old_batches,
               "Batches of 50 writes to replay after the checkpoint, in a restart under load")
            ->check(CLI::Range(1, 1'000'000))
            ->capture_default_str();
        app.add_option(
               "--dependent", options->restarts.shares,
               "Percentages of new commands on the keys of replayed writes; one restart each")
            ->delimiter(',')
            ->check(CLI::Range(0, 100))
            ->capture_default_str();
        app.add_option("--large-mb", options->large_mb, "Size of the large state's values in MiB")
            ->check(CLI::Range(1, 80'000))
            ->capture_default_str();
        app.add_option("--log-mb", options->cluster.log_mb,
                       "Size of each log in MiB in the comparison with redis-server")
            ->check(CLI::Range(64, 1 << 20))
            ->capture_default_str();
        app.add_option("--plot", options->restarts.plot,
                       "Plot the throughput after a restart under load to this PNG file");
      },
      [options](Report& report) { return run(*options, report); }};
}

}  // namespace annulus::bench
