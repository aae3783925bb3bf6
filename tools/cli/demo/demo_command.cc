// `annulus demo`: an embedded cluster under real client traffic, and a table of what it did.
#include <CLI/CLI.hpp>
#include <cstdio>
#include <nlohmann/json.hpp>

#include "dataplane/dpdk/dpdk.h"
#include "node/cluster.h"
#include "recovery/uring_disk.h"
#include "tools/cli/commands.h"
#include "tools/cli/demo/pipelined_load.h"
#include "tools/cli/demo/redis_link.h"
#include "tools/cli/demo/traffic.h"
#include "tools/cli/dev/local_servers.h"
#include "tools/cli/process/reserved_ports.h"
#include "tools/cli/process/scratch_directory.h"
#include "tools/cli/process/signals.h"
#include "tools/cli/process/stopwatch.h"
#include "tools/cli/telemetry/telemetry.h"
#include "tools/cli/top/top.h"

namespace annulus::tools {
namespace {

constexpr std::uint32_t kKeys = 1'000'000;
constexpr std::uint32_t kPartitions = 2;
constexpr std::uint32_t kReferenceConnections = 48;
constexpr std::uint32_t kReferenceLogMb = 64;
constexpr const char* kDpdkSkipped =
    "the run over DPDK is skipped: this program was built without DPDK";

struct DemoArguments {
  double seconds = 5;
  bool json = false;
};

/// One line of the table.
struct Done {
  std::string what;
  std::uint64_t commands = 0;
  std::uint64_t wrong = 0;
  double seconds = 0;
  double per_second() const { return seconds > 0 ? static_cast<double>(commands) / seconds : 0; }
};

/// Where the replicas execute: a few CPUs, since all that the demo runs shares the machine.
std::string worker_cpus() {
  std::vector<std::uint32_t> cpus = dataplane::this_host().cpus;
  cpus.resize(std::min<std::size_t>(cpus.size(), 4));
  return dataplane::to_cpu_list(std::move(cpus));
}

/// Containers often forbid io_uring, and some file systems lack direct transfers.
bool can_hold_logs(const std::string& directory) {
  auto disk = recovery::UringDisk::create(directory + "/probe", recovery::kBlockBytes);
  return disk && disk.value()->attach({});
}

class Demo {
 public:
  explicit Demo(const DemoArguments& arguments) : arguments_(arguments) {}

  Status run() {
    if (Status started = start(); !started) return started;
    if (Status done = native("key-value, 8 B keys and values, 50 % reads", kv_traffic_); !done) {
      return done;
    }
    if (Status done = native("B-tree inserts, and ranges of 100", btree_traffic_); !done) {
      return done;
    }
    btree_->only_read();
    if (Status done = native("B-tree ranges of 100 alone", btree_traffic_); !done) return done;
    if (Status done = redis(); !done) return done;
    auto hashes = cluster_->state_hashes();
    if (!hashes) return hashes.error();
    const std::string after = snapshot_json(cluster_->registry(), "demo");
    cluster_->stop();
    if (Status done = divided(); !done) return done;
    if (Status done = reference_cluster(); !done) return done;
    arguments_.json ? report_json(hashes.value(), after) : report(hashes.value(), after);
    return verdict(hashes.value());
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
      traffic->set_client(cluster_->make_partitioned_client(*traffic));
      cluster_->add_stage(name, *traffic);
      return traffic;
    };
    kv_ = std::make_unique<KvWorkload>(service_id(options.service_names, "kv"), kKeys);
    kv_traffic_ = add_client("kv-client", *kv_);
    btree_ = std::make_unique<BtreeWorkload>(service_id(options.service_names, "btree"));
    btree_traffic_ = add_client("btree-client", *btree_);
    if (Status added = cluster_->add_proxy(listen_); !added) return added;
    if (Status started = cluster_->start(); !started) return started;
    if (!arguments_.json) {
      std::printf(
          "A cluster in this process: 3 acceptors, 2 replicas, a proxy, 2 native clients; "
          "durability memory\n%s\n",
          cluster_->plan().c_str());
    }
    before_ = snapshot_json(cluster_->registry(), "demo");
    return {};
  }

  /// Runs one native client for a while.
  Status native(const char* what, std::unique_ptr<Traffic>& traffic) {
    say(what);
    // The clock starts with the first reply, so that opening the sessions is not measured.
    const std::uint64_t answered_earlier = traffic->answered();
    traffic->begin();
    for (const Stopwatch waited; traffic->answered() == answered_earlier;) {
      if (signals_.wait(1)) return interrupted();
      if (waited.seconds() > 10) return Error{std::string(what) + ": no command was answered"};
    }
    const Stopwatch watch;
    const std::uint64_t answered_before = traffic->answered();
    if (signals_.wait(static_cast<int>(arguments_.seconds * 1'000))) return interrupted();
    traffic->end();
    const Stopwatch waited;
    while (!traffic->idle() && waited.seconds() < 10) usleep(1'000);
    if (!traffic->idle()) return Error{std::string(what) + ": some commands were not answered"};
    done_.push_back(
        {what, traffic->answered() - answered_before, traffic->wrong(), watch.seconds()});
    return {};
  }

  /// Another cluster, each of whose replicas holds half of the keys.
  Status divided() {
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
    traffic->set_client(cluster->make_partitioned_client(*traffic));
    cluster->add_stage("kv-client", *traffic);
    if (Status started = cluster->start(); !started) return started;
    const Status done = native("the first again, keys divided over 2 replicas", traffic);
    cluster->stop();
    for (std::uint32_t i = 1; i <= kPartitions; ++i) {
      executed_.push_back(
          counter_sum(cluster->registry(), "replica" + std::to_string(i), "worker", "executed"));
    }
    return done;
  }

  /// Three server processes that DPDK connects through `annulus hub`, with logs on disk and a
  /// secret.
  Status reference_cluster() {
    if (!dataplane::built_with_dpdk()) return {};
    const ScratchDirectory directory;
    if (directory.path().empty()) return Error{"cannot create a directory in $TMPDIR or /tmp"};
    ProcessClusterOptions options{.directory = directory.path(), .memif = true};
    options.disk = can_hold_logs(directory.path());
    options.secret = true;
    options.replicas = kDevServers;
    options.log_mb = options.disk ? kReferenceLogMb : 0;
    const auto started = LocalServers::start(options, signals_);
    if (!started) return Error{"the reference cluster: " + started.error().message};
    LocalServers& servers = *started.value();
    const char* const what = options.disk ? "Redis on 3 servers: DPDK, a secret, logs on disk"
                                          : "Redis on 3 servers: DPDK, no usable disk";
    if (Status done = pipelined(what, servers.redis_ports(), kReferenceConnections); !done) {
      return done;
    }
    const auto equal = servers.replicas_agree();
    if (!equal) return equal.error();
    if (equal.value()) return {};
    return Error{"the replicas' states differ over DPDK: this is a bug, please report it"};
  }

  Status pipelined(const char* what, const std::vector<std::uint16_t>& ports,
                   std::uint32_t connections) {
    say(what);
    PipelinedLoad load;
    if (Status connected = load.connect(ports, connections); !connected) return connected;
    const Stopwatch watch;
    while (watch.seconds() < arguments_.seconds) {
      if (signals_.wait(0)) return interrupted();
      if (Status answered = load.run_round(); !answered) return answered;
    }
    done_.push_back({what, load.commands(), load.wrong(), watch.seconds()});
    return {};
  }

  std::uint64_t answered_early() const {
    return counter_sum(cluster_->registry(), "replica1", "worker", "answered_early") +
           counter_sum(cluster_->registry(), "replica2", "worker", "answered_early");
  }

  /// A Redis client, 50 commands at a time, then the commands that a reader would try first.
  Status redis() {
    if (Status served = connect(); !served) return served;
    const char* const what = "Redis SET and GET through the proxy, 50 at a time";
    if (Status done = pipelined(what, {listen_.port}, 1); !done) return done;
    return redis_samples();
  }

  Status connect() {
    const Stopwatch waited;
    while (true) {
      auto link = RedisLink::connect(listen_);
      if (link) {
        link_ = std::make_unique<RedisLink>(std::move(link).value());
        return {};
      }
      if (waited.seconds() > 10) return link.error();
      usleep(10'000);
    }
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
    Done done{"Redis MULTI ... EXEC, BT.INSERT, BT.COUNT"};
    const Stopwatch watch;
    for (const auto& [command, wanted] : samples) {
      const auto replies = link_->call({command});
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
    done_.push_back(done);
    return {};
  }

  void say(const char* what) const {
    if (arguments_.json) return;
    std::printf("running: %s\n", what);
    std::fflush(stdout);
  }
  static Error interrupted() { return Error{"interrupted"}; }

  void report(const std::vector<statemachine::StateHashes>& hashes,
              const std::string& after) const {
    std::printf("\n%-52s %12s %12s %8s\n", "TRAFFIC", "COMMANDS", "PER SECOND", "WRONG");
    for (const Done& done : done_) {
      std::printf("%-52s %12llu %12.0f %8llu\n", done.what.c_str(),
                  static_cast<unsigned long long>(done.commands), done.per_second(),
                  static_cast<unsigned long long>(done.wrong));
    }
    if (!dataplane::built_with_dpdk()) std::printf("%s\n", kDpdkSkipped);
    std::printf(
        "\n"
        "reads answered from speculative execution: %llu\n"
        "partitioned keys: the two replicas executed %llu and %llu commands\n"
        "\n",
        static_cast<unsigned long long>(answered_early()),
        static_cast<unsigned long long>(executed_[0]),
        static_cast<unsigned long long>(executed_[1]));
    for (const std::string& line : render_top({before_}, {after})) {
      std::printf("%s\n", line.c_str());
    }
    std::printf("\n%-10s %16s %18s %18s\n", "REPLICA", "INSTANCE", "STATE HASH", "KEPT HASH");
    for (std::size_t i = 0; i < hashes.size(); ++i) {
      std::printf("replica%-3zu %16llu   %016llx   %016llx\n", i + 1,
                  static_cast<unsigned long long>(raw(hashes[i].executed)),
                  static_cast<unsigned long long>(hashes[i].recomputed),
                  static_cast<unsigned long long>(hashes[i].kept));
    }
    std::printf("\nstate hashes %s\n", agree(hashes) ? "equal" : "DIFFER");
  }

  void report_json(const std::vector<statemachine::StateHashes>& hashes,
                   const std::string& after) const {
    nlohmann::json told = {{"state_hashes_equal", agree(hashes)},
                           {"traffic", nlohmann::json::array()},
                           {"answered_early", answered_early()},
                           {"executed_by_partition", executed_}};
    for (const Done& done : done_) {
      told["traffic"].push_back({{"what", done.what},
                                 {"commands", done.commands},
                                 {"commands_per_second", done.per_second()},
                                 {"wrong", done.wrong}});
    }
    if (!dataplane::built_with_dpdk()) told["skipped"] = kDpdkSkipped;
    told["telemetry"] = nlohmann::json::parse(after);
    std::printf("%s\n", told.dump(2).c_str());
  }

  Status verdict(const std::vector<statemachine::StateHashes>& hashes) const {
    if (!agree(hashes))
      return Error{"the replicas' states differ: this is a bug, please report it"};
    for (const Done& done : done_) {
      if (done.wrong != 0) {
        return Error{done.what + ": " + std::to_string(done.wrong) +
                     " wrong replies: this is a bug, please report it"};
      }
    }
    return {};
  }

  const DemoArguments arguments_;
  const StopSignals signals_;  // before any thread
  std::unique_ptr<KvWorkload> kv_;
  std::unique_ptr<BtreeWorkload> btree_;
  std::unique_ptr<Traffic> kv_traffic_;
  std::unique_ptr<Traffic> btree_traffic_;
  std::unique_ptr<Cluster> cluster_;  // its threads end before what they poll goes
  const ReservedPorts port_;
  const dataplane::Endpoint listen_{dataplane::kLoopback, port_.first()};
  std::unique_ptr<RedisLink> link_;
  std::string before_;
  std::vector<Done> done_;
  std::vector<std::uint64_t> executed_;  // by partition
};

}  // namespace

void add_demo_command(CLI::App& app, int& status) {
  CLI::App* demo =
      app.add_subcommand("demo",
                         "Run short workloads on an in-process cluster and over DPDK, and print "
                         "the results; exit 1 if a reply was wrong or the replicas' states differ");
  auto arguments = std::make_shared<DemoArguments>();
  demo->add_option("--seconds", arguments->seconds, "Seconds that each workload runs")
      ->check(CLI::Range(0.1, 60.0))
      ->capture_default_str();
  demo->add_flag("--json", arguments->json, "Print the report as one JSON object");
  demo->callback([arguments, &status] { status = exit_status(Demo(*arguments).run()); });
}

}  // namespace annulus::tools
