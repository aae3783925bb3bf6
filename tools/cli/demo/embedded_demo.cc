#include "tools/cli/demo/embedded_demo.h"

#include <algorithm>
#include <cstdio>

#include "dataplane/core_map.h"
#include "node/cluster.h"
#include "node/server/telemetry/telemetry.h"
#include "tools/cli/commands.h"
#include "tools/cli/demo/pipelined_load.h"
#include "tools/cli/demo/redis_link.h"
#include "tools/cli/demo/timed_traffic.h"
#include "tools/cli/dev/dev.h"
#include "tools/cli/process/reserved_ports.h"
#include "tools/cli/process/stopwatch.h"

namespace annulus::tools {
namespace {

constexpr std::uint32_t kKeys = 1'000'000;
constexpr std::uint32_t kPartitions = 2;

/// Where the replicas execute: a few CPUs, since all that the demo runs shares the machine.
std::string worker_cpus() {
  std::vector<std::uint32_t> cpus = dataplane::this_host().cpus;
  cpus.resize(std::min<std::size_t>(cpus.size(), 4));
  return dataplane::to_cpu_list(std::move(cpus));
}

class EmbeddedDemo {
 public:
  EmbeddedDemo(double seconds, const StopSignals& signals, DemoReport& report)
      : seconds_(seconds), signals_(signals), report_(report) {}

  Result<EmbeddedResult> run() {
    report_.say("\nA cluster in one process: 3 acceptors and 2 replicas, in memory");
    if (Status started = start(); !started) return started.error();
    if (Status done = native_workloads(); !done) return done.error();
    if (Status done = redis(); !done) return done.error();
    auto hashes = cluster_->state_hashes();
    if (!hashes) return hashes.error();
    result_.hashes = std::move(hashes).value();
    result_.telemetry_after = snapshot_json(cluster_->registry(), "demo");
    cluster_->stop();
    for (const char* replica : {"replica1", "replica2"}) {
      result_.answered_early +=
          counter_sum(cluster_->registry(), replica, "worker", "answered_early");
    }
    if (Status done = partitioned(); !done) return done.error();
    return result_;
  }

 private:
  Status start() {
    ClusterOptions options;
    for (const std::string& name : service_names()) options.service_names.push_back({name});
    options.services = service_factory(options.service_names);
    options.process.cores["worker"] = worker_cpus();
    auto made = Cluster::create(options);
    if (!made) return made.error();
    cluster_ = std::move(made).value();
    const auto add_client = [&](const char* name, Workload& workload) {
      auto traffic = std::make_unique<Traffic>(workload);
      traffic->set_client(cluster_->make_client(*traffic));
      cluster_->add_stage(name, *traffic);
      return traffic;
    };
    kv_ = std::make_unique<KvWorkload>(service_id(options.service_names, "kv"), kKeys);
    kv_traffic_ = add_client("kv-client", *kv_);
    btree_ = std::make_unique<BtreeWorkload>(service_id(options.service_names, "btree"));
    btree_traffic_ = add_client("btree-client", *btree_);
    if (Status added = cluster_->add_proxy(listen_); !added) return added;
    if (Status started = cluster_->start(); !started) return started;
    result_.core_plan = cluster_->plan();
    result_.telemetry_before = snapshot_json(cluster_->registry(), "demo");
    return {};
  }

  Status native_workloads() {
    Status done = native("Key-value reads and writes of 8 bytes, C++ client",
                         "key-value, 8 B keys and values, 50 % reads", *kv_traffic_);
    if (!done) return done;
    done = native("B-tree inserts with some range reads, C++ client",
                  "B-tree inserts, and ranges of 100", *btree_traffic_);
    if (!done) return done;
    btree_->only_read();
    return native("B-tree range reads of 100 keys, C++ client", "B-tree ranges of 100 alone",
                  *btree_traffic_);
  }

  /// Runs one native client for a while.
  Status native(const char* label, const char* what, Traffic& traffic) {
    auto result = time_traffic(what, traffic, seconds_, signals_);
    if (!result) return result.error();
    report_.add(label, std::move(result).value());
    return {};
  }

  /// Another cluster, each of whose replicas holds half of the keys.
  Status partitioned() {
    ClusterOptions options;
    options.service_names = {{service_names().front()}};
    options.services = service_factory(options.service_names);
    options.replicas = 1;
    options.partitions = kPartitions;
    auto made = Cluster::create(options);
    if (!made) return made.error();
    const std::unique_ptr<Cluster> cluster = std::move(made).value();
    KvWorkload workload(1, kKeys);
    auto traffic = std::make_unique<Traffic>(workload);
    traffic->set_client(cluster->make_client(*traffic));
    cluster->add_stage("kv-client", *traffic);
    if (Status started = cluster->start(); !started) return started;
    Status done = native("Key-value reads and writes on 2 partitions, C++ client",
                         "the first again, keys divided over 2 replicas", *traffic);
    cluster->stop();
    for (std::uint32_t i = 1; i <= kPartitions; ++i) {
      result_.executed_by_partition.push_back(
          counter_sum(cluster->registry(), "replica" + std::to_string(i), "worker", "executed"));
    }
    return done;
  }

  /// A Redis client, 50 commands at a time, then the commands that a reader would try first.
  Status redis() {
    if (Status served = wait_until_served(listen_, signals_, kServedWithinS); !served)
      return served;
    PipelinedLoad load;
    const Result<double> took = load.run({listen_.port}, 1, seconds_, signals_);
    if (!took) return took.error();
    report_.add("Redis SET and GET, 1 pipelined connection",
                {"Redis SET and GET through the proxy, 50 at a time", load.commands(), load.wrong(),
                 *took});
    return redis_samples();
  }

  Status redis_samples() {
    const std::vector<std::pair<std::vector<std::string>, std::string>> samples = {
        {{"MULTI"}, "+OK"},
        {{"INCR", "demo:counter"}, "+QUEUED"},
        {{"APPEND", "demo:log", "x"}, "+QUEUED"},
        {{"EXEC"}, "*2\r\n:1\r\n:1"},
        {{"BT.INSERT", "18446744073709551615", "last"}, ":1"},
        {{"BT.COUNT", "18446744073709551615", "18446744073709551615"}, ":1"},
    };
    auto link = RedisLink::connect(listen_);
    if (!link) return link.error();
    WorkloadResult done{"Redis MULTI ... EXEC, BT.INSERT, BT.COUNT"};
    const Stopwatch watch;
    for (const auto& [command, wanted] : samples) {
      const auto replies = link->call({command});
      if (!replies) return replies.error();
      const bool right = replies.value().front() == wanted;
      if (!right) {
        std::fprintf(stderr, "%s answered '%s', not '%s'\n", command.front().c_str(),
                     replies.value().front().c_str(), wanted.c_str());
      }
      ++done.commands;
      done.wrong += !right;
    }
    done.seconds = watch.seconds();
    report_.add("", done);
    return {};
  }

  const double seconds_;
  const StopSignals& signals_;
  DemoReport& report_;
  std::unique_ptr<KvWorkload> kv_;
  std::unique_ptr<BtreeWorkload> btree_;
  std::unique_ptr<Traffic> kv_traffic_;
  std::unique_ptr<Traffic> btree_traffic_;
  std::unique_ptr<Cluster> cluster_;  // its threads end before what they poll goes
  const ReservedPorts port_;
  const dataplane::Endpoint listen_{dataplane::kLoopback, port_.first()};
  EmbeddedResult result_;
};

}  // namespace

Result<EmbeddedResult> run_embedded_demo(double seconds, const StopSignals& signals,
                                         DemoReport& report) {
  return EmbeddedDemo(seconds, signals, report).run();
}

}  // namespace annulus::tools
