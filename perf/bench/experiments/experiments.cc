// The experiments that are the general one with other parameters.
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <fstream>
#include <memory>
#include <string>

#include "perf/bench/experiment.h"
#include "perf/bench/experiments/workload.h"
#include "statemachine/execution/engine_options.h"

namespace annulus::bench {
namespace {

/// What every experiment over an embedded cluster lets one change.
void add_cluster_options(CLI::App& app, WorkloadOptions& options) {
  LoadOptions& load = options.load;
  app.add_option("--keys", load.keys, "Number of keys")->check(CLI::Range(2, 1'000'000'000));
  app.add_option("--batch", options.batch, "Maximum number of commands in a batch");
  app.add_option("--acceptors", options.acceptors, "Number of acceptors (2f+1)");
  app.add_option("--replicas", options.replicas, "Number of replicas for each partition");
  app.add_option("--partitions", options.partitions, "Number of partitions")
      ->check(CLI::Range(1u, statemachine::kPartitionsMax));
  app.add_option("--workers", options.workers,
                 "Number of workers of each replica; 0 divides the CPUs among the replicas")
      ->check(CLI::Range(0U, statemachine::kWorkersMax));
  app.add_option("--mtu", options.mtu,
                 "MTU in bytes; 0 means 65535 in one process and 1500 otherwise");
  app.add_option("--speculation", options.speculation,
                 "Execute commands speculatively, before they are decided");
  app.add_option("--speculate-writes", options.speculate_writes,
                 "Whether speculation includes writes")
      ->check(CLI::IsMember({"auto", "on", "off"}));
  app.add_option("--cores", options.cores,
                 "Number of CPUs to use, including the load generator; 0 means all");
  app.add_option_function<std::string>(
         "--durability",
         [&options](const std::string& durability) {
           options.durability =
               durability == "disk" ? tools::Durability::kDisk : tools::Durability::kMemory;
         },
         "Where the acceptors keep their votes: memory or disk")
      ->check(CLI::IsMember({"memory", "disk"}));
  app.add_option("--dir", options.directory,
                 "With durability disk: directory for the acceptors' logs");
  app.add_option("--log-mb", options.log_mb,
                 "With durability disk: size of each acceptor's log in MiB");
  app.add_option("--seconds", options.seconds, "Seconds to measure");
  app.add_option("--warmup", options.warmup, "Seconds of warm-up before measuring");
}

void add_traffic_options(CLI::App& app, LoadOptions& load) {
  app.add_option("--clients", load.clients, "Number of client sessions");
  app.add_option("--window", load.window, "Outstanding commands per session");
}

void add_workload_options(CLI::App& app, WorkloadOptions& options) {
  LoadOptions& load = options.load;
  add_cluster_options(app, options);
  add_traffic_options(app, load);
  app.add_option(
         "--transport", options.transport,
         "local runs everything in this process; udp and memif (DPDK) run three server processes")
      ->check(CLI::IsMember({"local", "udp", "memif"}));
  app.add_option("--key-bytes", load.key_bytes, "Size of each key in bytes (kv only)");
  app.add_option("--value-bytes", load.value_bytes, "Size of each value in bytes");
  app.add_option("--rate", load.rate, "Commands per second (open loop); 0 means closed loop")
      ->default_str("");
  app.add_option("--seed", load.seed, "Random seed for choosing keys");
  app.add_option_function<std::string>(
         "--mode",
         [&options](const std::string& mode) {
           options.mode = mode == "smr" ? tools::Mode::kSmr : tools::Mode::kClientServer;
         },
         "smr or client-server")
      ->check(CLI::IsMember({"smr", "client-server"}));
  app.add_option_function<std::string>(
         "--service",
         [&load](const std::string& name) {
           load.service = name == "kv" ? ServiceKind::kKv : ServiceKind::kBtree;
         },
         "kv or btree")
      ->check(CLI::IsMember({"kv", "btree"}));
  Mix& mix = load.mix;
  app.add_option("--read", mix.read, "Percentage of reads")->default_str("");
  app.add_option("--update", mix.update, "Percentage of updates");
  app.add_option("--insert", mix.insert, "Percentage of inserts")->default_str("");
  app.add_option("--scan", mix.scan, "Percentage of range scans (btree only)")->default_str("");
  app.add_option("--remove", mix.remove, "Percentage of removals")->default_str("");
}

/// The workload and, as a baseline in the same run, the same without replication.
Status run_with_baseline(const WorkloadOptions& options, Report& report,
                         const std::function<void(Result&)>& set_targets) {
  for (const tools::Mode mode : {tools::Mode::kSmr, tools::Mode::kClientServer}) {
    WorkloadOptions one = options;
    one.mode = mode;
    const bool replicated = mode == tools::Mode::kSmr;
    one.label = options.label + (replicated ? "replicated" : "client-server");
    auto result = run_workload(one);
    if (!result) return result.error();
    if (replicated) set_targets(result.value());
    if (Status added = report.add(result.value()); !added) return added;
  }
  return {};
}

void set_update_targets(const WorkloadOptions& options, Result& result) {
  result.targets.push_back({"elections, heartbeats and repair at most 1 % of the cluster's cycles",
                            "10 heartbeats and 4,000 timers a second of 1 us on each node: 0.5 %",
                            result.extra["upkeep_percent"] <= 1});
  if (options.batch != 50) return;
  const bool small = options.load.value_bytes == 8;
  if (small && options.load.keys >= 10'000'000) {
    result.targets.push_back({"at least 3.0 M commands/s",
                              "350-500 ns of CPU a command on two cores: 4-5.7 M",
                              result.per_second >= 3e6});
  }
  if (small) {
    double ordering = 0;
    for (const char* role : {"acceptor", "learner"}) ordering += result.cpu_ns_per_command[role];
    result.extra["ordering_cpu_ns_per_command"] = ordering;
    result.targets.push_back({"ordering path at most 100 ns of CPU a command",
                              "12 frame events of 150 ns and 1 us of hashing, over 50: 56 ns",
                              ordering <= 100});
  } else if (options.load.keys >= 1'000'000) {
    result.targets.push_back({"at least 1.0 M commands/s",
                              "cold writes on two replicas 570 ns with prefetch, hashes 200, the "
                              "rest 300: 1.8 M",
                              result.per_second >= 1e6});
  }
}

/// The target is for 8 B updates at full load, replicated in memory within one process.
void set_workload_target(const WorkloadOptions& options, Result& result) {
  const LoadOptions& load = options.load;
  const bool is_small_updates = load.service == ServiceKind::kKv && load.mix.update == 100 &&
                                load.value_bytes == 8 && load.rate == 0;
  const bool is_default_cluster = options.mode == tools::Mode::kSmr &&
                                  options.transport == "local" &&
                                  options.durability == tools::Durability::kMemory;
  if (!is_small_updates || !is_default_cluster) return;
  result.targets.push_back({"at least 4 M commands/s",
                            "500 ns of CPU a command on two cores, the load included",
                            result.per_second >= 4e6});
}

/// Resident memory of this process, in bytes.
double resident_bytes() {
  std::ifstream file("/proc/self/statm");
  double total = 0;
  double resident = 0;
  file >> total >> resident;
  return resident * static_cast<double>(sysconf(_SC_PAGESIZE));
}

Status run_memory(WorkloadOptions options, std::uint32_t minutes, Report& report) {
  auto made = Rig::create(options);
  if (!made) return made.error();
  Rig& rig = *made.value();
  double first = 0;
  for (std::uint32_t minute = 1; minute <= minutes; ++minute) {
    auto result = rig.measure(options.load.mix);
    if (!result) return result.error();
    const double resident = resident_bytes();
    if (minute == 1) first = resident;
    result->label = "minute " + std::to_string(minute);
    result->extra["resident_bytes"] = resident;
    if (minute == minutes) {
      if (Status finished = rig.finish(result.value()); !finished) return finished;
      result->extra["resident_growth_percent"] = 100 * (resident / first - 1);
      result->targets.push_back({"RSS at the end at most 1 % above that after the first minute",
                                 "the steady state allocates nothing: 0 %",
                                 resident <= 1.01 * first});
    }
    if (Status added = report.add(result.value()); !added) return added;
  }
  return {};
}

}  // namespace

Experiment workload_experiment() {
  const auto options = std::make_shared<WorkloadOptions>();
  options->batch = statemachine::ClientOptions{}.batch_commands;
  return {"workload", "Run any mix of one service's commands", "10 s",
          [options](CLI::App& app) { add_workload_options(app, *options); },
          [options](Report& report) -> Status {
            const Mix& m = options->load.mix;
            if (m.read + m.update + m.insert + m.scan + m.remove != 100) {
              return Error{"--read, --update, --insert, --scan and --remove add up to " +
                           std::to_string(m.read + m.update + m.insert + m.scan + m.remove) +
                           " percent; they must add up to 100 (--update defaults to 100)"};
            }
            auto result = run_workload(*options);
            if (!result) return result.error();
            set_workload_target(*options, result.value());
            return report.add(result.value());
          }};
}

Experiment updates_experiment() {
  const auto options = std::make_shared<WorkloadOptions>();
  options->experiment = "updates";
  options->load.keys = 10'000'000;
  return {"updates",
          "Update 8 B values, and 1 KiB values with a tenth as many keys; compared with an "
          "unreplicated server",
          "100 s",
          [options](CLI::App& app) {
            add_cluster_options(app, *options);
            add_traffic_options(app, options->load);
          },
          [options](Report& report) -> Status {
            for (const std::uint32_t bytes : {8u, 1'024u}) {
              WorkloadOptions one = *options;
              one.load.value_bytes = bytes;
              if (bytes != 8) one.load.keys = std::max<std::uint64_t>(one.load.keys / 10, 2);
              one.label = (bytes == 8 ? "8 B " : "1 KiB ");
              const Status done = run_with_baseline(
                  one, report, [&](Result& result) { set_update_targets(one, result); });
              if (!done) return done;
            }
            return {};
          }};
}

Experiment latency_experiment() {
  const auto options = std::make_shared<WorkloadOptions>();
  options->experiment = "latency";
  options->load.clients = options->load.window = 1;
  options->load.keys = 10'000;
  options->cores = 1;  // a hop to another core costs more than it saves while nothing waits
  options->separate_stalls = true;
  return {"latency",
          "Measure the latency of single commands on an idle cluster, with and without machine "
          "stalls (a core that did not run for 1 ms); compared with an unreplicated server",
          "15 s", [options](CLI::App& app) { add_cluster_options(app, *options); },
          [options](Report& report) {
            return run_with_baseline(*options, report, [](Result& result) {
              const char* hops = "six hops of at most 0.7 us: 4.2";
              result.targets.push_back({"median at most 5.8 us outside stalls",
                                        "what the first release measured",
                                        result.latency.p50_us <= 5.8});
              result.targets.push_back(
                  {"median at most 5 us outside stalls", hops, result.latency.p50_us <= 5});
              result.targets.push_back(
                  {"p99 at most 15 us outside stalls", hops, result.latency.p99_us <= 15});
            });
          }};
}

Experiment memory_experiment(std::shared_ptr<std::uint32_t> minutes) {
  const auto options = std::make_shared<WorkloadOptions>();
  options->experiment = "memory";
  options->load.value_bytes = 100;
  options->load.mix = {.read = 40, .update = 50, .remove = 10};
  options->warmup = 0;
  options->seconds = 60;
  return {
      "memory",
      "Sample resident memory every minute under full load, while keys are inserted and removed",
      "125 s",
      [options, minutes](CLI::App& app) {
        app.add_option("--minutes", *minutes, "Minutes of load")->check(CLI::Range(2, 10'000));
        app.add_option("--keys", options->load.keys, "Number of keys");
      },
      [options, minutes](Report& report) { return run_memory(*options, *minutes, report); }};
}

}  // namespace annulus::bench
