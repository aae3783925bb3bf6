#include "tools/cli/dev/dev.h"

#include <poll.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>
#include <future>

#include <filesystem>
#include <fstream>
#include <map>
#include "dataplane/core_map.h"
#include "dataplane/quoting.h"
#include "dataplane/threads.h"
#include "node/cluster.h"
#include "node/config/program_name.h"
#include "node/server/health/status_page.h"
#include "node/server/process/log_channel.h"
#include "node/server/process/process_log.h"
#include "node/server/process/signals.h"
#include "node/server/telemetry/telemetry.h"
#include "statemachine/execution/parallelizers/parallelizer.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"
#include "tools/cli/demo/redis_link.h"
#include "tools/cli/dev/status_port.h"
#include "tools/cli/process/scratch_directory.h"

namespace annulus::tools {
namespace {

/// A cluster within this process uses those options of a ProcessCluster that apply to it.
struct DevArguments : ProcessClusterOptions {
  bool processes = false;
  bool per_node = false;
  std::string transport = "udp";
  std::string durability = "memory";
  std::string runtime;
};

/// The acceptors' logs as they are, and as they are to be.
std::uint32_t embedded_log_mb(const ClusterOptions& options, std::uint32_t wanted) {
  ClusterConfig logs;
  for (std::uint32_t i = 1; i <= options.acceptors; ++i) {
    NodeConfig node{.kind = NodeKind::kAcceptor};
    node.directory = options.directory + "/acceptor" + std::to_string(i);
    node.log_mb = 0;
    logs.nodes.push_back(std::move(node));
  }
  size_logs(logs, wanted);
  std::uint32_t size = 0;
  for (const NodeConfig& node : logs.nodes) size = std::max(size, node.log_mb);
  return size != 0 ? size : kDevLogMb;
}

/// Fails once too many nodes have stopped, because they hold another history than the logs or a
/// state that does not fit. Any other failure of a start is returned by Cluster::create(), or ends
/// the process.
Status watch_embedded_start(Cluster& cluster) {
  const std::vector<std::string> stopped = cluster.failed_nodes();
  if (can_serve_without(cluster.config(), {stopped.begin(), stopped.end()})) return {};
  return Error{"too many nodes have stopped for the cluster to serve; the errors above say why"};
}

/// Waits for a reply on `link` for as long as RedisLink would. Fails as soon as `watch` does.
Result<bool> reply_arrives(const RedisLink& link, const std::function<Status()>& watch) {
  constexpr int kLooks = 50;
  for (int look = 0; look < kLooks; ++look) {
    pollfd waiting{link.descriptor(), POLLIN, 0};
    if (poll(&waiting, 1, 100) > 0) return true;
    if (Status goes_on = watch(); !goes_on) return goes_on.error();
  }
  return false;
}

/// This asks the proxy's gauge, because a TLS port may require a client certificate.
Status wait_for_proxy_sessions(Cluster& cluster, const StopSignals& signals) {
  const auto is_ready = [](const dataplane::Registry::Gauge& gauge) {
    return gauge.stage == "proxy" && gauge.name == "ready" && gauge.read() != 0;
  };
  const int within_s = served_within_s(cluster.config());
  for (int attempt = 0; attempt < 50 * within_s; ++attempt) {
    if (std::ranges::any_of(cluster.registry().gauges(), is_ready)) return {};
    if (Status goes_on = watch_embedded_start(cluster); !goes_on) return goes_on;
    if (signals.wait(20)) return Error{"interrupted before the cluster served"};
  }
  return Error{"the cluster does not serve after " + std::to_string(within_s) + " s; '" +
               program_name() + " top' shows what its nodes wait for"};
}

ClusterView embedded_view(Cluster& cluster, const std::string& process) {
  ClusterView view{process, process};
  const std::vector<std::string> stopped = cluster.failed_nodes();
  for (const NodeConfig& node : cluster.config().nodes) {
    const bool runs = std::ranges::count(stopped, node.name) == 0;
    view.nodes.push_back({node.name, process, node.kind, node.id, node.partitions,
                          runs ? Presence::kUp : Presence::kDown, /*is_local=*/true});
    view.acceptors += node.kind == NodeKind::kAcceptor ? 1 : 0;
    view.acceptors_heard += node.kind == NodeKind::kAcceptor && runs ? 1 : 0;
  }
  return view;
}

Result<ClusterOptions> embedded_options(const DevArguments& arguments) {
  ClusterOptions options;
  options.durability = arguments.durability == "disk" ? Durability::kDisk : Durability::kMemory;
  options.directory = arguments.directory;
  options.process.runtime = arguments.runtime;
  options.process.idle = arguments.idle;
  options.process.proxy_threads = std::max(arguments.proxy_threads, 1u);
  options.clients_max = std::max(options.clients_max, arguments.proxy_threads);
  options.replicas = arguments.replicas == 0 ? kDevReplicas : arguments.replicas;
  options.partitions = std::max(arguments.partitions, 1u);
  if (!arguments.workers.empty()) options.process.cores["worker"] = arguments.workers;
  if (!arguments.execution.empty()) options.process.execution = arguments.execution;
  if (!arguments.recovery.empty()) options.process.recovery = arguments.recovery;
  options.hash_tags = true;
  if (options.durability == Durability::kDisk) {
    if (Status fit = expect_no_processes(options.directory); !fit) return fit.error();
    options.hash_tags = embedded_hash_tags(options.directory);
    options.log_mb = embedded_log_mb(options, arguments.log_mb);
  }
  for (const std::string& name : service_names()) {
    options.service_names.push_back({name});
    if (arguments.memory_mb != 0) options.service_names.back().memory_mb = arguments.memory_mb;
  }
  options.services = service_factory(options.service_names);
  return options;
}

Status run_embedded(const DevArguments& arguments, const StopSignals& signals) {
  const std::uint16_t port = arguments.port;
  const Result<ClusterOptions> chosen = embedded_options(arguments);
  if (!chosen) return chosen.error();
  const ClusterOptions& options = *chosen;
  auto made = Cluster::create(options);
  if (!made) return made.error();
  Cluster& cluster = *made.value();
  const dataplane::Endpoint listen{dataplane::kLoopback, port};
  if (Status added = cluster.add_proxy(listen, arguments.password_file, arguments.tls); !added)
    return added;
  cluster.registry().add({"dev", "cluster", "output_lines_dropped", log_lines_dropped});
  const std::string name = "dev-" + std::to_string(port);
  const dataplane::Endpoint metrics{dataplane::kLoopback, choose_status_port(port, 1)};
  auto telemetry =
      TelemetryServer::start(cluster.registry(), name, options.process.runtime, {metrics});
  if (!telemetry) return telemetry.error();
  StatusPage page(cluster.registry(), [&] { return embedded_view(cluster, name); });
  page.publish_on(*telemetry.value());
  if (Status started = cluster.start(); !started) return started;
  const std::string divided =
      options.partitions == 1
          ? ""
          : " for each of " + std::to_string(options.partitions) + " partitions";
  std::printf(
      "3 acceptors, %u replica%s%s and a proxy in this process; durability %s\n%s"
      "telemetry %s\n",
      options.replicas, options.replicas == 1 ? "" : "s", divided.c_str(),
      arguments.durability.c_str(), cluster.plan().c_str(), telemetry.value()->path().c_str());
  if (metrics.port != 0) {
    std::printf("status page http://%s/\n", to_string(telemetry.value()->metrics()).c_str());
  }
  std::fflush(stdout);
  // `annulus top` shows meanwhile how far a recovery is.
  std::packaged_task<Status()> wait([&] {
    if (!arguments.tls.cert_file.empty()) return wait_for_proxy_sessions(cluster, signals);
    return wait_until_served(
        listen, signals, served_within_s(cluster.config()),
        [&] { return watch_embedded_start(cluster); }, arguments.password_file);
  });
  std::future<Status> awaited = wait.get_future();
  std::thread waiter;
  if (Status started = dataplane::start_thread(waiter, "cluster-wait", "to wait for the cluster",
                                               std::ref(wait));
      !started) {
    return started;
  }
  while (awaited.wait_for(std::chrono::seconds(0)) != std::future_status::ready) {
    telemetry.value()->serve(-1, 2);
    page.poll();
  }
  waiter.join();
  if (Status served = awaited.get(); !served) return served;
  // `annulus cluster upgrade` cannot reach a cluster within one process.
  if (Status upgraded = cluster.upgrade(); !upgraded) {
    std::fprintf(stderr, "warning: %s\n", upgraded.error().message.c_str());
  }
  std::printf("ready\n");
  std::fflush(stdout);
  while (!telemetry.value()->serve(signals.descriptor(), 250)) page.poll();
  return {};
}

/// What nodes write to their logs, and a person should hear of: warnings once the cluster serves,
/// and errors from the start, for a node may fail while the others get ready without it.
class Warnings {
 public:
  Warnings(const ProcessFamily& family, const ClusterConfig& cluster) {
    for (const Server& server : servers_of(cluster)) {
      Log& log = logs_[server.name];
      log.path = family.log_path(server.name);
      log.served = std::ifstream(log.path, std::ios::ate | std::ios::binary).tellg();
      if (family.pid(server.name) == 0) log.told = log.served;  // watch_start() has said why
    }
  }

  void tell() {
    for (auto& [name, log] : logs_) {
      std::ifstream file(log.path, std::ios::binary);
      file.seekg(log.told);
      // A line that does not end yet is for the next time.
      for (std::string line; std::getline(file, line) && !file.eof(); log.told = file.tellg()) {
        line = std::string(without_timestamp(line));
        const bool warns = line.starts_with("warning: ") && log.told >= log.served;
        if (!warns && !line.starts_with("error: ")) continue;
        std::printf("%s: %s\n", name.c_str(), line.c_str());
        std::fflush(stdout);
      }
    }
  }

 private:
  struct Log {
    std::string path;
    std::streamoff served = 0;
    std::streamoff told = 0;
  };
  std::map<std::string, Log> logs_;
};

std::string restart_command(const ProcessCluster& cluster, const std::string& process) {
  std::string command = program_name();
  if (process != "hub")
    return command + " node --config " + shell_path(cluster.config().path) + " --name " + process;
  for (const std::string& word : cluster.hub_arguments()) command += " " + shell_word(word);
  return command;
}

/// The nodes write their files again if the directory is deleted, but these are of no use without
/// the configuration.
void restore_config(const ProcessCluster& cluster) {
  const std::string& path = cluster.config().path;
  std::error_code failure;
  if (std::filesystem::exists(path, failure) || !cluster.write_config()) return;
  std::printf("warning: %s was deleted or moved, and has been written again\n", path.c_str());
}

/// The user has named only the first port.
void print_redis_ports(const ClusterConfig& cluster) {
  if (cluster.count(NodeKind::kProxy) < 2) return;
  for (const NodeConfig& node : cluster.nodes) {
    if (node.kind != NodeKind::kProxy) continue;
    std::printf("%s listens on %s\n", node.name.c_str(), to_string(node.listen).c_str());
  }
}

void print_status_pages(const Config& config) {
  auto address = config.process.metrics;
  if (address.port == 0) return;
  for (const Server& server : servers_of(config.cluster)) {
    std::printf("status page http://%s/ of %s\n", to_string(address).c_str(), server.name.c_str());
    ++address.port;
  }
}

/// Runs a ProcessCluster until a signal comes, and reports the processes that end and the warnings
/// of the others. A disk cluster that the directory holds is started again.
Status run_dev_processes(const ProcessClusterOptions& options, const StopSignals& signals) {
  auto prepared = ProcessCluster::prepare(options);
  if (!prepared) return prepared.error();
  const ProcessCluster& cluster = prepared.value();
  ProcessFamily family(cluster.directory(), options.death_signal);
  if (Status started = cluster.start(family, signals); !started) return started;
  if (options.memif && options.hub_ports_more != 0) {
    const NodeConfig client = extra_client(cluster.config().cluster, cluster.directory());
    std::printf("a client may have address %s and device %s\n",
                dataplane::to_string(client.address).c_str(), client.device.c_str());
  }
  print_redis_ports(cluster.config().cluster);
  print_status_pages(cluster.config());
  if (!options.backup.empty()) {
    std::printf("the clock is held, so no key expires; writes do not change %s\n",
                options.backup.c_str());
  }
  Warnings warnings(family, cluster.config().cluster);
  std::printf("ready\n");
  std::fflush(stdout);
  do {
    if (options.disk) restore_config(cluster);
    warnings.tell();
    for (std::string ended; !(ended = family.reap()).empty();) {
      warnings.tell();
      if (!options.backup.empty()) return Error{ended + " has ended; open the backup again"};
      std::printf("%s has ended; start it again with: %s\n", ended.c_str(),
                  restart_command(cluster, ended).c_str());
    }
    std::fflush(stdout);
  } while (!signals.wait(200));
  return {};
}

int run(DevArguments arguments) {
  const StopSignals signals;
  Status status;
  const bool disk = arguments.durability == "disk";
  std::optional<ScratchDirectory> scratch;
  if (!arguments.backup.empty()) {
    arguments.processes = true;
    if (arguments.directory.empty() && offers_redis())
      arguments.directory = scratch.emplace().path();
  }
  const bool processes = arguments.processes || !offers_redis();
  const bool files = processes || disk;
  if (files && arguments.directory.empty()) {
    status = Error{
        offers_redis()
            ? "--processes and --durability disk write files: name a directory for them with --dir"
            : "the nodes write files: name a directory for them with --dir"};
  } else if (!files && !arguments.directory.empty()) {
    status = Error{"--dir: nothing is kept there without --processes or --durability disk"};
  } else if (!disk && arguments.log_mb != 0) {
    status = Error{"--log-mb: there are logs only with --durability disk"};
  } else if (arguments.replicas * arguments.partitions > consensus::kLearnersMax) {
    status = Error{"--replicas: a cluster has at most " + std::to_string(consensus::kLearnersMax) +
                   " replicas in all partitions together; name fewer replicas or partitions"};
  } else if (!processes) {
    start_process_log();
    status = run_embedded(arguments, signals);
  } else {
    start_process_log();
    arguments.disk = disk;
    arguments.status_page = true;
    arguments.memif = arguments.transport == "memif";
    arguments.hub_ports_more = offers_redis() ? 0 : 1;
    arguments.servers = !arguments.per_node;
    status = run_dev_processes(arguments, signals);
  }
  return exit_status(status);
}

/// Of a cluster that Redis clients can reach within one process.
void add_redis_options(CLI::App& dev, DevArguments& arguments, CLI::Option* processes) {
  dev.add_option("--port", arguments.port, "Redis protocol, on 127.0.0.1")
      ->check(CLI::Range(1, 65'535))
      ->capture_default_str();
  dev.add_option("--password-file", arguments.password_file,
                 "File whose only line is the clients' password. The default is $ANNULUS_PASSWORD, "
                 "or no password")
      ->check(CLI::ExistingFile);
  CLI::Option* certificate =
      dev.add_option("--tls-cert-file", arguments.tls.cert_file,
                     "PEM certificate; the Redis port then accepts only TLS");
  CLI::Option* key =
      dev.add_option("--tls-key-file", arguments.tls.key_file, "PEM key of that certificate");
  CLI::Option* client_ca = dev.add_option("--tls-client-ca-file", arguments.tls.client_ca_file,
                                          "Require client certificates that this CA has signed");
  certificate->check(CLI::ExistingFile)->needs(key);
  for (CLI::Option* option : {key, client_ca}) option->check(CLI::ExistingFile)->needs(certificate);
  CLI::Option* runtime =
      dev.add_option("--runtime", arguments.runtime,
                     "Directory for the telemetry socket that `" + program_name() +
                         " top` reads; with --processes it is DIR");
  runtime->excludes(processes);
  dev.add_option("--replicas", arguments.replicas,
                 "Replicas of each partition. The default is 2, and 1 halves the memory needed. "
                 "With 3 and --processes, every server also has a proxy, on --port and the next "
                 "two ports")
      ->check(CLI::Range(1u, kDevServers));
  dev.add_option("--proxy-threads", arguments.proxy_threads,
                 "Threads of each proxy, which share its clients")
      ->check(CLI::Range(1u, kProxyThreadsMax));
}

void add_process_options(CLI::App& dev, DevArguments& arguments) {
  CLI::Option* processes = dev.add_flag(
      "--processes", arguments.processes,
      (offers_redis()
           ? ""
           : "Always on, because native clients cannot reach nodes within one process. ") +
          std::string("Run three servers as separate processes, and write DIR/cluster.toml, "
                      "DIR/pids and logs. Restart a killed process with: ") +
          program_name() + " node --config DIR/cluster.toml --name NAME");
  CLI::Option* per_node =
      dev.add_flag("--per-node", arguments.per_node,
                   "Run each node in its own process, so that nodes can be killed separately");
  CLI::Option* transport = dev.add_option("--transport", arguments.transport, "Between processes")
                               ->transform(CLI::IsMember({"udp", "memif"}, CLI::ignore_case))
                               ->capture_default_str();
  CLI::Option* mtu = dev.add_option("--mtu", arguments.mtu,
                                    "MTU between processes. The default is 1500 over memif, and "
                                    "the loopback's MTU over udp")
                         ->check(CLI::Range(dataplane::kMtuMin, dataplane::kMtuMax));
  CLI::Option* secret = dev.add_flag("--secret", arguments.secret,
                                     "Encrypt and authenticate all packets between processes with "
                                     "DIR/cluster.key, which is created if needed");
  if (!offers_redis()) return;
  add_redis_options(dev, arguments, processes);
  for (CLI::Option* option : {per_node, transport, mtu, secret}) option->needs(processes);
}

/// The proxy refuses its own password only after it has read the users from the cluster.
bool comes_from_stored_users(const std::string& error) {
  return error.starts_with("-NOAUTH") || error.starts_with("-NOPERM");
}

}  // namespace

int served_within_s(const ClusterConfig& cluster) {
  constexpr std::uint64_t kMbPerSecond = 16;
  std::uint64_t log_mb = 0;
  for (const NodeConfig& node : cluster.nodes) {
    if (!node.directory.empty()) log_mb += node.log_mb;
  }
  return kServedWithinS + static_cast<int>(log_mb / kMbPerSecond);
}

Status wait_until_served(const dataplane::Endpoint& proxy, const StopSignals& signals, int within_s,
                         const std::function<Status()>& watch, const std::string& password_file) {
  auto password = proxy::read_password(password_file);
  if (!password) return password.error();
  const auto keep_waiting = [&]() -> Status {
    if (signals.wait(0)) return Error{"interrupted before the cluster served"};
    return watch ? watch() : Status{};
  };
  std::string last;
  for (int attempt = 0; attempt < 10 * within_s; ++attempt) {
    if (attempt != 0) (void)signals.wait(100);
    if (Status goes_on = keep_waiting(); !goes_on) return goes_on;
    auto link = RedisLink::connect(proxy, password.value());
    const Status sent = link ? link.value().send("GET annulus:ready\r\n") : Status(link.error());
    if (!sent) {
      last = sent.error().message;
      continue;
    }
    const Result<bool> arrives = reply_arrives(link.value(), keep_waiting);
    if (!arrives) return arrives.error();
    last = "the proxy does not answer";
    if (!*arrives) continue;
    const auto replies = link.value().receive();
    if (replies && replies->front()[0] != '-') return {};
    last = replies ? replies->front() : replies.error().message;
    if (comes_from_stored_users(last)) return {};
  }
  return Error{"the cluster does not serve at " + dataplane::to_string(proxy) + ": " + last +
               "; see the nodes' logs, and '" + program_name() + " top' for what they wait for"};
}

void add_dev_command(CLI::App& app, int& status) {
  auto arguments = std::make_shared<DevArguments>();
  arguments->idle = "doze";
  CLI::App* dev = app.add_subcommand(
      "dev", "Run a cluster on this machine until interrupted, and print `ready` when it serves");
  add_process_options(*dev, *arguments);
  dev->add_option("--dir", arguments->directory,
                  "Where --processes and --durability disk keep their files");
  dev->add_option(
         "--durability", arguments->durability,
         "Where acceptors keep their votes; with disk, an existing cluster in DIR is restarted")
      ->transform(CLI::IsMember({"memory", "disk"}, CLI::ignore_case))
      ->capture_default_str();
  dev->add_option("--log-mb", arguments->log_mb,
                  "With disk: the size of each acceptor's log in MiB; existing logs grow to it. "
                  "The default is " +
                      std::to_string(kDevLogMb) +
                      ", and a log that is nearly full grows by up to that much")
      ->check(CLI::Range(1u, 1u << 20));
  dev->add_option("--memory-mb", arguments->memory_mb,
                  "Memory limit of each service, in MiB. The default is " +
                      std::to_string(ServiceConfig{}.memory_mb))
      ->check(CLI::Range(1u, 1u << 17));
  dev->add_option("--partitions", arguments->partitions,
                  "Number of partitions (shards), each with its own replicas. The default is 1")
      ->check(CLI::Range(1u, kDevPartitionsMax));
  dev->add_option("--workers", arguments->workers,
                  "CPUs for each replica's workers, one worker per CPU, such as 0-3")
      ->check([](const std::string& text) {
        const auto cpus = dataplane::parse_cpu_list(text);
        return cpus ? std::string() : cpus.error().message;
      });
  dev->add_option("--execution", arguments->execution, "How these workers share the commands")
      ->transform(CLI::IsMember(statemachine::execution_mode_names(), CLI::ignore_case));
  dev->add_option(
         "--recovery", arguments->recovery,
         "How a restarted replica loads its state. With ranges it answers for each key class "
         "as soon as that class is loaded; the others are the papers' baselines")
      ->transform(CLI::IsMember(recovery_mode_names(), CLI::ignore_case));
  dev->add_option("--idle", arguments->idle,
                  "What cores do without work. With doze they sleep while no client uses the "
                  "cluster; with auto they keep polling, as servers do")
      ->transform(CLI::IsMember({"doze", "auto", "spin", "yield", "sleep"}, CLI::ignore_case))
      ->capture_default_str();
  CLI::Option* backup = dev->add_option(
      "--backup", arguments->backup,
      "Serve a copy of the backup in this directory, with the clock held so that no key expires");
  backup->check(CLI::ExistingDirectory)->excludes("--durability", "--partitions", "--per-node");
  if (offers_redis()) backup->excludes("--replicas", "--runtime");
  dev->callback([arguments, &status] { status = run(*arguments); });
}

}  // namespace annulus::tools
