// A cluster with short logs under full load for minutes: whether the logs ever hold commands back.
// Then all of it is killed with writes under way, and has to answer with none lost that it has
// acknowledged.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <future>
#include <memory>
#include <thread>

#include "perf/bench/experiment.h"
#include "perf/bench/harness/durable_server.h"

namespace annulus::bench {
namespace {

struct EnduranceOptions {
  DurableCluster cluster;
  double minutes = 10;
  std::string plot;
};

/// Once a second, from now until `seconds` are over.
annulus::Result<std::vector<ClusterStanding>> follow(const DurableServer& server, double seconds) {
  std::vector<ClusterStanding> all;
  for (const Stopwatch watch;;) {
    const auto standing = server.standing();
    if (!standing) return standing.error();
    all.push_back(*standing);
    if (watch.seconds() >= seconds) return all;
    const double next = std::min(seconds, static_cast<double>(all.size()));
    std::this_thread::sleep_for(std::chrono::duration<double>(next - watch.seconds()));
  }
}

Result result_of(const DurableCluster& cluster, const Noticed& noticed,
                 const std::vector<ClusterStanding>& standings) {
  Result result =
      cluster.result(cluster.label() + ", logs of " + std::to_string(cluster.log_mb) + " MB");
  result.experiment = "endurance";
  result.per_second = noticed.per_second();
  result.latency = noticed.latency();
  double held_back = 0;
  for (std::size_t i = 1; i < standings.size(); ++i) {
    held_back += standings[i].held_back != standings[i - 1].held_back ? 1 : 0;
  }
  double slowest = result.per_second;
  for (const auto& point : noticed.curve("", 1).points) slowest = std::min(slowest, point.second);
  const auto written_mb = static_cast<double>(noticed.commands * cluster.value_bytes >> 20);
  const ClusterStanding& last = standings.back();
  result.extra = {{"seconds", noticed.seconds},
                  {"seconds_with_back_pressure", held_back},
                  {"commands_in_slowest_second", slowest},
                  {"longest_gap_ms", noticed.longest_gap() * 1e3},
                  {"errors", noticed.errors},
                  {"laps_of_the_log", written_mb / cluster.log_mb},
                  {"checkpoints", last.checkpoints - standings.front().checkpoints},
                  {"replicas_retired", last.replicas_retired}};
  result.targets = {{"no command waits for room in the logs, or fails",
                     "the logs are trimmed at every cut that the replicas have saved",
                     held_back == 0 && noticed.errors == 0}};
  return result;
}

Status run(const EnduranceOptions& options, Report& report) {
  if (Status able = expect_plot(options.plot); !able) return able;
  const DurableCluster& cluster = options.cluster;
  DurableServer server;
  RedisLoad load(cluster.state_mb, cluster.value_bytes);
  if (const auto port = server.start(cluster.command(), load); !port) return port.error();
  if (const auto filled = load.write_all(); !filled) return filled.error();
  auto followed = std::async(std::launch::async, follow, std::cref(server), options.minutes * 60);
  const auto over = [&](const Noticed&) {
    return followed.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
  };
  const auto noticed = load.write({.until = over, .cut = true});
  const auto standings = followed.get();
  if (!standings) return standings.error();
  if (!noticed) return noticed.error();

  const auto port = server.start(cluster.command(), load);
  if (!port) return port.error();
  const auto first = load.read_one();
  if (!first) return first.error();
  const auto all = load.read_all();
  if (!all) return all.error();

  Result result = result_of(cluster, *noticed, *standings);
  result.extra["port_ms"] = *port * 1e3;
  result.extra["first_answer_after_port_ms"] = first->seconds * 1e3;
  result.extra["all_read_after_port_ms"] = (first->seconds + all->seconds) * 1e3;
  result.extra["keys_verified"] = static_cast<double>(all->commands);
  result.targets.push_back({"no acknowledged write lost by kill -9", "every key, read", true});
  if (Status added = report.add(result); !added) return added;
  const Curve curve = noticed->curve("writes", std::min(1.0, noticed->seconds / 10));
  return plot(options.plot, {{result.label, "s", "commands/s", {curve}}});
}

}  // namespace

Experiment endurance_experiment() {
  const auto options = std::make_shared<EnduranceOptions>();
  return {"endurance",
          "Run full load on a cluster with small logs, kill -9 every node, restart, and check that "
          "nothing is lost",
          "11 min",
          [options](CLI::App& app) {
            app.add_option("--minutes", options->minutes, "Minutes of load")
                ->check(CLI::Range(0.01, 600.0));
            app.add_option("--log-mb", options->cluster.log_mb,
                           "Size of each acceptor's log in MiB")
                ->check(CLI::Range(64, 1 << 20));
            app.add_option("--state-mb", options->cluster.state_mb,
                           "Size of the state in MiB, in 1 KiB values")
                ->check(CLI::Range(1, 80'000));
            app.add_option("--plot", options->plot, "Plot the throughput to this PNG file");
          },
          [options](Report& report) { return run(*options, report); }};
}

}  // namespace annulus::bench
