// After kill -9: how long until a cluster with logs answers a read and has loaded everything, in
// each recovery mode, and beside redis-server with an append-only file of the same content.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <memory>
#include <string>
#include <vector>

#include "node/config.h"
#include "perf/bench/experiment.h"
#include "perf/bench/experiments/restart_series.h"
#include "perf/bench/harness/durable_server.h"

namespace annulus::bench {
namespace {

/// Full speed is this share of the rate before the cut, kept for so many seconds.
constexpr double kFullSpeed = 0.9;
constexpr double kFullSpeedFor = 0.25;
constexpr double kFullSpeedAwaited = 30;

struct RecoveryOptions {
  std::vector<std::string> parts = {"all"};
  DurableCluster cluster;
  std::uint32_t large_mb = 8'192;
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
  RedisLoad load = options.cluster.make_load();
  if (const auto port = server.start(cuts.command, load); !port) return port.error();
  double before = 0;
  for (std::uint32_t i = 0; i < options.writes; ++i) {
    const auto written = load.write_all();
    if (!written) return written.error();
    before = written->per_second();
  }
  if (Status written = server.write_last_key(); !written) return written;
  const auto port = server.start(cuts.command, load);
  if (!port) return port.error();
  if (Status read = server.read_last_key(); !read) return read;
  cuts.per_second.push_back(before);
  cuts.port_ms.push_back(*port * 1e3);
  cuts.first_ms.push_back(server.since_start().seconds() * 1e3);
  const auto over = [&](const Noticed& noticed) {
    const double from = noticed.seconds - kFullSpeedFor;
    const bool full = from >= 0 && noticed.per_second(from, noticed.seconds) >= kFullSpeed * before;
    if (full) cuts.full_speed_ms.push_back(cuts.first_ms.back() + from * 1e3);
    return full || from > kFullSpeedAwaited;
  };
  if (const auto written = load.run({.until = over}); !written) return written.error();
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
  result.config["rounds"] = std::to_string(options.restarts.rounds);
  result.extra["port_ms"] = spread_of(cuts.port_ms).median;
  note(result, "first_answer_ms", spread_of(cuts.first_ms));
  note(result, "first_answer_ratio", spread_of(cuts.first_ratios));
  if (!cuts.full_speed_ms.empty()) note(result, "full_speed_ms", spread_of(cuts.full_speed_ms));
  result.extra["rounds_without_full_speed"] =
      static_cast<double>(options.restarts.rounds - cuts.full_speed_ms.size());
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
  for (std::uint32_t round = 0; round < options.restarts.rounds; ++round) {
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
  const auto named = [&](const char* part) { return std::ranges::count(options.parts, part) != 0; };
  const auto wanted = [&](const char* part) { return named(part) || named("all"); };
  const RestartOptions& restarts = options.restarts;
  if (Status able = expect_plot(restarts.plot); !able) return able;
  std::vector<RestartCase> of_server;
  std::vector<RestartCase> of_replica;
  if (wanted("idle") || named("modes")) of_server.emplace_back();
  for (const std::uint32_t share : restarts.shares) {
    if (wanted("load") || named("modes")) of_server.push_back({50, share});
    if (wanted("replica")) of_replica.push_back({70, share});
  }
  Status done;
  if (!of_server.empty()) done = run_server_restarts(options.cluster, restarts, of_server, report);
  if (done && !of_replica.empty())
    done = run_replica_restarts(options.cluster, restarts, of_replica, report);
  if (done && wanted("redis")) done = beside_redis(options, report);
  if (!done || !named("large")) return done;
  DurableCluster large = options.cluster;
  large.state_mb = options.large_mb;
  large.replicas = 1;
  return run_server_restarts(large, restarts, {RestartCase{}}, report);
}

void add_recovery_options(CLI::App& app, RecoveryOptions& options) {
  app.add_option("--part", options.parts,
                 "idle and load restart the whole server, and modes runs both; replica restarts "
                 "one replica as in ICDCS'17; redis compares with redis-server; all runs "
                 "these; large is idle with --large-mb on one replica")
      ->delimiter(',')
      ->check(CLI::IsMember({"all", "idle", "load", "modes", "replica", "redis", "large"}));
  app.add_option("--mode", options.restarts.modes, "Recovery modes to compare with classic")
      ->delimiter(',')
      ->check(CLI::IsMember(tools::recovery_mode_names()));
  add_rounds_option(app, options.restarts.rounds, "Number of restarts in each mode");
  app.add_option("--state-mb,--mb", options.cluster.state_mb, "Size of the state's values in MiB")
      ->check(CLI::Range(1, 100'000));
  app.add_option("--replicas", options.cluster.replicas,
                 "Replicas in a server that restarts as a whole")
      ->check(CLI::Range(1, 2));
  app.add_option("--value-bytes", options.cluster.value_bytes, "Size of each value in bytes")
      ->check(CLI::Range(32, 65'536));
  app.add_option("--writes", options.writes, "Writes per key in the comparison with redis-server")
      ->check(CLI::Range(1, 100));
  app.add_option(
         "--old-batches", options.restarts.old_batches,
         "Batches of 50 updates that follow the building of the state, and that a restart replays")
      ->check(CLI::Range(1, 1'000'000));
  app.add_option("--dependent", options.restarts.shares,
                 "Percentages of new commands on the keys of the old batches")
      ->delimiter(',')
      ->check(CLI::Range(0, 100));
  app.add_option("--large-mb", options.large_mb, "Size of the large state's values in MiB")
      ->check(CLI::Range(1, 80'000));
  app.add_option("--log-mb", options.cluster.log_mb, "Size of each acceptor's log in MiB")
      ->check(CLI::Range(64, 1 << 20));
  app.add_option("--plot", options.restarts.plot,
                 "Plot the throughput during the last part with load to this PNG file");
}

}  // namespace

Experiment recovery_experiment() {
  const auto options = std::make_shared<RecoveryOptions>();
  return {"recovery",
          "Kill -9 a durable server or one replica, and time the restart in each recovery mode",
          "12 min, 18 GB of disk",
          [options](CLI::App& app) { add_recovery_options(app, *options); },
          [options](Report& report) { return run(*options, report); }};
}

}  // namespace annulus::bench
