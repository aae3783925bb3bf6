// `annulus bench cluster`: the reference cluster through its Redis ports, beside Redis or Valkey
// with `appendfsync always`. This file has the options, and starts the systems.
#include <CLI/CLI.hpp>
#include <cstdio>
#include <memory>

#include "dataplane/dpdk/dpdk.h"
#include "perf/bench/cluster/redis_servers.h"
#include "perf/bench/cluster/reference_cluster.h"
#include "perf/bench/experiment.h"
#include "perf/bench/workloads/workload_comparison.h"
#include "perf/bench/workloads/workload_table.h"
#include "tools/cli/command_line.h"
#include "tools/cli/hub/hub_control.h"

namespace annulus::bench {
namespace {

struct ClusterBenchOptions {
  std::vector<std::string> workloads;
  std::string svg_path;
  std::uint32_t rounds = 3;
  RoundOptions round;
  std::string transport = dataplane::built_with_dpdk() ? "memif" : "udp";
  std::uint32_t delay_us = 0;
  std::uint32_t log_mb = tools::kDevLogMb;
  std::string directory;
  std::string server = RedisServers::default_program();
  bool replicated_redis = true;
};

class ClusterComparison {
 public:
  explicit ClusterComparison(ClusterBenchOptions options) : options_(std::move(options)) {}

  Status run(Report& report) const {
    if (Status usable = check_options(); !usable) return usable;
    const auto redis = RedisServers::name_and_version(options_.server);
    if (!redis) return redis.error();
    print_conditions(*redis);
    const ScratchDirectory our_scratch(options_.directory);
    const ScratchDirectory their_scratch(options_.directory);
    if (our_scratch.path().empty() || their_scratch.path().empty()) {
      return Error{"cannot create a directory for the servers; name another place with --dir"};
    }
    const auto ours = start_annulus(our_scratch.path());
    if (!ours) return ours.error();
    const auto theirs =
        RedisServers::start(options_.server, redis_replicas(), their_scratch.path());
    if (!theirs) return theirs.error();
    const WorkloadComparison comparison{
        .contenders = {annulus_contender(**ours), redis_contender(*redis, **theirs)},
        .names = options_.workloads,
        .rounds = options_.rounds,
        .round = options_.round,
        .log_mb = options_.log_mb,
        .svg_path = options_.svg_path};
    return compare_workloads(comparison, signals_, report);
  }

 private:
  Status check_options() const {
    if (options_.delay_us != 0 && options_.transport != "memif") {
      return Error{"--delay-us needs --transport memif"};
    }
    return tools::expect_writable(options_.svg_path, "--svg");
  }

  std::uint32_t redis_replicas() const { return options_.replicated_redis ? 2 : 0; }

  std::map<std::string, std::string> common_config(std::uint32_t servers) const {
    return {{"servers", std::to_string(servers)},
            {"keys", std::to_string(options_.round.keys)},
            {"rounds", std::to_string(options_.rounds)},
            {"seconds", std::to_string(options_.round.seconds)}};
  }

  Contender redis_contender(const std::string& redis, const MeasuredSystem& system) const {
    auto config = common_config(1 + redis_replicas());
    config.insert({{"transport", "tcp"}, {"durability", "appendfsync always"}});
    return {redis + (options_.replicated_redis ? ", 2 replicas" : " alone"), config, system};
  }

  Contender annulus_contender(const MeasuredSystem& system) const {
    auto config = common_config(tools::kDevServers);
    config.insert({{"transport", options_.transport},
                   {"mtu", std::to_string(ReferenceCluster::kMtu)},
                   {"durability", "disk"},
                   {"secret", "yes"},
                   {"delay_us", std::to_string(options_.delay_us)},
                   {"log_mb", std::to_string(options_.log_mb)},
                   {"batch", std::to_string(tools::ProcessConfig{}.batch_commands)}});
    return {"Annulus", config, system};
  }

  void print_conditions(const std::string& redis) const {
    std::printf(
        "Annulus: 3 servers with an acceptor, a replica and a proxy each; transport %s, MTU %u,\n"
        "    durability disk with logs of %u MiB, a secret, batches of up to %u commands\n"
        "%s: appendfsync always, on every server\n"
        "Loads: up to %u keys, %g s each; figures are medians, with their range\n",
        options_.transport.c_str(), ReferenceCluster::kMtu, options_.log_mb,
        tools::ProcessConfig{}.batch_commands, redis.c_str(), options_.round.keys,
        options_.round.seconds);
    if (options_.delay_us != 0)
      std::printf("Packets between the servers of Annulus are delayed by %u us\n",
                  options_.delay_us);
  }

  annulus::Result<std::unique_ptr<ReferenceCluster>> start_annulus(
      const std::string& directory) const {
    // A key with the largest value takes less than 2 KiB.
    const std::uint32_t memory_mb = tools::ServiceConfig{}.memory_mb + options_.round.keys / 512;
    auto cluster = ReferenceCluster::start({.directory = directory,
                                            .memif = options_.transport == "memif",
                                            .log_mb = options_.log_mb,
                                            .memory_mb = memory_mb},
                                           signals_);
    if (!cluster) return cluster.error();
    if (options_.delay_us != 0) {
      const std::string delay = " " + std::to_string(options_.delay_us);
      const auto told =
          tools::tell_hub((*cluster)->servers().directory() + "/hub", "delay" + delay + delay);
      if (!told) return told.error();
    }
    return cluster;
  }

  ClusterBenchOptions options_;
  const tools::StopSignals signals_;
};

void add_cluster_bench_options(CLI::App& app, ClusterBenchOptions& options) {
  std::vector<std::string> names;
  for (const ClientWorkload& workload : kClientWorkloads) names.emplace_back(workload.name);
  app.add_option("--workload", options.workloads, "Run only these of the workloads")
      ->delimiter(',')
      ->default_str("")
      ->check(CLI::IsMember(names));
  app.add_option("--svg", options.svg_path, "Draw the results of the workloads to this SVG file");
  add_rounds_option(app, options.rounds, "Number of rounds; the systems take turns in each");
  app.add_option("--seconds", options.round.seconds, "Seconds to measure each load")
      ->check(CLI::Range(0.01, 600.0));
  app.add_option("--warmup", options.round.warmup, "Seconds of warm-up before each load")
      ->check(CLI::Range(0.0, 600.0));
  app.add_option("--keys", options.round.keys, "Number of keys")->check(CLI::Range(1, 10'000'000));
  app.add_option("--transport", options.transport, "memif (DPDK) or udp")
      ->check(CLI::IsMember({"memif", "udp"}));
  app.add_option("--delay-us", options.delay_us,
                 "Delay each packet between the servers of Annulus by this many microseconds")
      ->check(CLI::Range(0, 10'000));
  app.add_option("--log-mb", options.log_mb, "Size of each acceptor's log in MiB")
      ->check(CLI::Range(16, 1 << 20));
  app.add_option("--dir", options.directory,
                 "A directory on the disk to measure. The default is $TMPDIR or /tmp")
      ->check(CLI::ExistingDirectory);
  app.add_option("--server", options.server,
                 "The program to compare with. The default is valkey-server if it is installed, "
                 "and redis-server otherwise");
  app.add_flag("!--no-replicated", options.replicated_redis,
               "Compare only with a single server, not with one that has replicas");
}

}  // namespace

Experiment cluster_experiment() {
  const auto options = std::make_shared<ClusterBenchOptions>();
  return {
      "cluster",
      "Send the workloads of applications to the Redis ports of three servers with logs on disk, "
      "and to Redis or Valkey with appendfsync always",
      "5 min", [options](CLI::App& app) { add_cluster_bench_options(app, *options); },
      [options](Report& report) { return ClusterComparison(*options).run(report); }};
}

}  // namespace annulus::bench
