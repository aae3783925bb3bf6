// `annulus bench cluster`: the reference cluster through its Redis ports, beside Redis or Valkey
// with `appendfsync always`. This file has the options, and starts the systems for both parts.
#include <CLI/CLI.hpp>
#include <cstdio>
#include <memory>

#include "dataplane/dpdk/dpdk.h"
#include "perf/bench/cluster/cluster_tables.h"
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
  std::string part = "all";
  std::vector<std::string> workloads;
  std::string svg_path;
  std::string plot_path;
  std::uint32_t rounds = 3;
  RoundOptions round;
  std::string transport = dataplane::built_with_dpdk() ? "memif" : "udp";
  std::uint32_t delay_us = 0;
  std::uint32_t log_mb = tools::kDevLogMb;
  std::string directory;
  std::string server = RedisServers::default_program();
  bool replicated_redis = true;
};

struct ComparedSystem {
  const char* suffix;  // of the name of the Redis server; null for Annulus
  std::uint32_t servers;
  std::uint32_t awaited_replicas;
};
/// The primary and one replica are a majority, as two acceptors are.
constexpr std::array<ComparedSystem, 4> kComparedSystems = {
    {{nullptr, 3, 0}, {" alone", 1, 0}, {", 2 replicas", 3, 0}, {", 2 replicas, WAIT 1", 3, 1}}};

class ClusterComparison {
 public:
  explicit ClusterComparison(ClusterBenchOptions options) : options_(std::move(options)) {}

  Status run(Report& report) const {
    if (Status usable = check_options(); !usable) return usable;
    const auto redis = RedisServers::name_and_version(options_.server);
    if (!redis) return redis.error();
    print_conditions(*redis);
    if (options_.part != "costs") {
      if (Status done = run_workloads(*redis, report); !done) return done;
    }
    return options_.part == "workloads" ? Status{} : run_costs(*redis, report);
  }

 private:
  Status check_options() const {
    if (options_.part == "costs" && !(options_.svg_path.empty() && options_.workloads.empty()))
      return Error{"--svg and --workload do not apply to --part costs; use --part workloads"};
    if (options_.part == "workloads" && !options_.plot_path.empty())
      return Error{"--plot does not apply to --part workloads; use --svg"};
    // Only in that part does no client of the other system wait for its replicas.
    if (options_.delay_us != 0 && (options_.part != "workloads" || options_.transport != "memif"))
      return Error{"--delay-us needs --part workloads and --transport memif"};
    if (Status able = expect_plot(options_.plot_path); !able) return able;
    return tools::expect_writable(options_.svg_path, "--svg");
  }

  Status run_workloads(const std::string& redis, Report& report) const {
    const ComparedSystem& peer = kComparedSystems[options_.replicated_redis ? 2 : 1];
    const ScratchDirectory our_scratch(options_.directory);
    const ScratchDirectory their_scratch(options_.directory);
    const auto ours = start(kComparedSystems.front(), our_scratch);
    if (!ours) return ours.error();
    const auto theirs = start(peer, their_scratch);
    if (!theirs) return theirs.error();
    const auto contender = [&](const ComparedSystem& system, const MeasuredSystem& running) {
      const SystemFigures described = describe(system, redis);
      return Contender{described.name, described.config, running};
    };
    const WorkloadComparison comparison{
        .contenders = {contender(kComparedSystems.front(), **ours), contender(peer, **theirs)},
        .names = options_.workloads,
        .rounds = options_.rounds,
        .round = options_.round,
        .log_mb = options_.log_mb,
        .svg_path = options_.svg_path};
    return compare_workloads(comparison, signals_, report);
  }

  Status run_costs(const std::string& redis, Report& report) const {
    std::vector<SystemFigures> systems;
    for (const ComparedSystem& system : kComparedSystems) {
      if (systems.size() < 2 || options_.replicated_redis)
        systems.push_back(describe(system, redis));
    }
    std::printf("The costs of commands are measured with %u connections.\n",
                kClusterLoads[kCurveLoad].connections);
    // The systems take turns, so that a slow spell of the machine does not hit only one of them.
    for (std::uint32_t round = 1; round <= options_.rounds; ++round) {
      for (std::size_t i = 0; i < systems.size(); ++i) {
        std::printf("round %u of %u: %s\n", round, options_.rounds, systems[i].name.c_str());
        std::fflush(stdout);
        const Status measured = measure(kComparedSystems[i], systems[i]);
        if (!measured) return Error{systems[i].name + ": " + measured.error().message};
      }
    }
    if (Status counted = count_copies(systems.front()); !counted) return counted;
    std::vector<Panel> panels;
    if (Status reported = report_cluster(systems, report, panels); !reported) return reported;
    return plot(options_.plot_path, panels);
  }

  SystemFigures describe(const ComparedSystem& system, const std::string& redis) const {
    SystemFigures figures{.name = system.suffix == nullptr ? "Annulus" : redis + system.suffix,
                          .config = {{"servers", std::to_string(system.servers)},
                                     {"keys", std::to_string(options_.round.keys)},
                                     {"rounds", std::to_string(options_.rounds)},
                                     {"seconds", std::to_string(options_.round.seconds)}}};
    if (system.suffix != nullptr) {
      figures.config.insert({{"transport", "tcp"}, {"durability", "appendfsync always"}});
      return figures;
    }
    figures.config.insert({{"transport", options_.transport},
                           {"mtu", std::to_string(ReferenceCluster::kMtu)},
                           {"durability", "disk"},
                           {"secret", "yes"},
                           {"delay_us", std::to_string(options_.delay_us)},
                           {"log_mb", std::to_string(options_.log_mb)},
                           {"batch", std::to_string(tools::ProcessConfig{}.batch_commands)}});
    return figures;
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

  annulus::Result<std::unique_ptr<MeasuredSystem>> start(const ComparedSystem& system,
                                                         const ScratchDirectory& scratch) const {
    if (scratch.path().empty()) {
      return Error{"cannot create a directory for the servers; name another place with --dir"};
    }
    if (system.suffix != nullptr) {
      return RedisServers::start(options_.server, system.servers - 1, scratch.path());
    }
    // A key with the largest value takes less than 2 KiB.
    const std::uint32_t memory_mb = tools::ServiceConfig{}.memory_mb + options_.round.keys / 512;
    auto cluster = ReferenceCluster::start({.directory = scratch.path(),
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
    return std::unique_ptr<MeasuredSystem>(std::move(cluster).value());
  }

  Status measure(const ComparedSystem& system, SystemFigures& figures) const {
    const ScratchDirectory scratch(options_.directory);
    const auto started = start(system, scratch);
    if (!started) return started.error();
    RoundOptions options = options_.round;
    options.awaited_replicas = system.awaited_replicas;
    const auto measured = ClusterRound(**started, options, signals_).measure();
    if (!measured) return measured.error();
    figures.rounds.push_back(*measured);
    return {};
  }

  Status count_copies(SystemFigures& annulus) const {
    if (Status found = CopyCounting::expect_library(); !found) {
      std::printf("copies are not counted: %s\n", found.error().message.c_str());
      return {};
    }
    std::printf("an untimed round counts the copies of Annulus\n");
    std::fflush(stdout);
    const ScratchDirectory scratch(options_.directory);
    const CopyCounting counting(scratch.path());
    const auto started = start(kComparedSystems.front(), scratch);
    if (!started) return started.error();
    const auto copied = ClusterRound(**started, options_.round, signals_).count_copies(counting);
    if (!copied) return copied.error();
    annulus.copied = *copied;
    return {};
  }

  ClusterBenchOptions options_;
  const tools::StopSignals signals_;
};

void add_cluster_bench_options(CLI::App& app, ClusterBenchOptions& options) {
  app.add_option("--part", options.part,
                 "workloads compares what applications send; costs gives the CPU time and bytes "
                 "of a command, and latency against the offered load")
      ->check(CLI::IsMember({"all", "workloads", "costs"}));
  std::vector<std::string> names;
  for (const ClientWorkload& workload : kClientWorkloads) names.emplace_back(workload.name);
  app.add_option("--workload", options.workloads, "Run only these of the workloads")
      ->delimiter(',')
      ->default_str("")
      ->check(CLI::IsMember(names));
  app.add_option("--svg", options.svg_path, "Draw the results of the workloads to this SVG file");
  app.add_option("--plot", options.plot_path,
                 "Plot latency against the offered load to this PNG file");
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
  return {"cluster",
          "Measure three servers with logs on disk and a secret through their Redis "
          "ports, beside Redis or Valkey with appendfsync always",
          "12 min", [options](CLI::App& app) { add_cluster_bench_options(app, *options); },
          [options](Report& report) { return ClusterComparison(*options).run(report); }};
}

}  // namespace annulus::bench
