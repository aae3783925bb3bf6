#include "tools/cli/dev/process_cluster.h"

#include <fcntl.h>
#include <sys/random.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>

#include "dataplane/udp/udp_socket.h"
#include "node/assembly/log_file.h"
#include "node/config/secret_file.h"
#include "node/server/process/log_channel.h"
#include "node/server/process/signals.h"
#include "node/server/server_process.h"
#include "node/services.h"
#include "recovery/directory.h"
#include "recovery/private_files.h"
#include "tools/cli/commands.h"
#include "tools/cli/demo/redis_link.h"
#include "tools/cli/dev/dev.h"
#include "tools/cli/dev/dev_backup.h"
#include "tools/cli/dev/status_port.h"

namespace annulus::tools {
namespace {

constexpr std::uint32_t kMemifNetwork = 0x0a4d0000;  // 10.77.0.0
constexpr std::uint32_t kAcceptors = kDevServers;
constexpr std::uint16_t kMemifPort = 4'000;
constexpr std::uint16_t kMemifGroupPort = 4'100;
constexpr std::size_t kDirectoryBytesMax = 80;  // sockets in it have paths of at most 107

/// Gives the node the hub's port `number` in `directory`, and that port's IP address.
void place_on_hub(NodeConfig& node, std::uint32_t number, const std::string& directory) {
  const std::string text = std::to_string(number);
  node.address = {kMemifNetwork + number, kMemifPort};
  node.device = "net_memif0,role=client,id=0,socket=" + directory + "/hub/" + text +
                ".sock,socket-abstract=no,mac=02:00:00:00:00:" + (number < 10 ? "0" : "") + text;
}

/// As long datagrams as loopback carries: one takes a whole batch, which then is neither cut up nor
/// put together again.
std::uint32_t loopback_mtu() {
  const std::uint32_t mtu = dataplane::interface_mtu("lo");
  return mtu == 0 ? ClusterConfig{}.mtu : std::clamp(mtu, dataplane::kMtuMin, dataplane::kMtuMax);
}

bool has_line(const std::string& path, const std::string& wanted) {
  std::ifstream file(path);
  for (std::string line; std::getline(file, line);) {
    if (without_timestamp(line) == wanted) return true;
  }
  return false;
}

/// The first error in a process's log, since later ones follow from it; otherwise its last line.
std::string why_ended(const std::string& log) {
  std::ifstream file(log);
  for (std::string line; std::getline(file, line);) {
    const std::string_view text = without_timestamp(line);
    if (text.starts_with("error: ")) return std::string(text);
  }
  return last_line(log);
}

void group_into_servers(ClusterConfig& cluster) {
  for (std::uint32_t i = 1; i <= kAcceptors; ++i) {
    cluster.servers.push_back({"server" + std::to_string(i), {}});
  }
  std::uint32_t members = 0;
  std::size_t proxy_at = kAcceptors - cluster.count(NodeKind::kProxy);
  for (const NodeConfig& node : cluster.nodes) {
    const std::size_t at = node.kind == NodeKind::kProxy ? proxy_at++ : members++ % kAcceptors;
    cluster.servers[at].nodes.push_back(node.name);
  }
}

/// One port of the hub for each process, whose nodes differ in their UDP ports.
void connect_to_hub(ClusterConfig& cluster, const std::string& directory) {
  std::uint32_t hub_port = 0;
  for (const Server& server : servers_of(cluster)) {
    ++hub_port;
    std::uint16_t udp_port = kMemifPort;
    for (NodeConfig& node : cluster.nodes) {
      if (!server.has(node.name)) continue;
      place_on_hub(node, hub_port, directory);
      node.address.port = udp_port++;
    }
  }
}

Status add_secret(const ProcessClusterOptions& options, const std::string& directory,
                  ClusterConfig& cluster) {
  if (!options.secret) return {};
  cluster.secret_file = directory + "/cluster.key";
  cluster.encrypt = options.encrypt;
  if (std::filesystem::exists(cluster.secret_file)) {
    const auto found = read_secret_file(cluster.secret_file);
    return found ? Status{} : found.error();
  }
  dataplane::auth::Keyring keyring;
  dataplane::auth::fill_random(keyring.current);
  return create_secret_file(cluster.secret_file, keyring);
}

void add_status_ports(Config& config) {
  auto& metrics = config.process.metrics;
  const bool was_chosen =
      metrics.address == dataplane::kLoopback && metrics.port >= kStatusPortFirst;
  if (metrics.port != 0 && !was_chosen) return;
  const auto processes = static_cast<std::uint32_t>(servers_of(config.cluster).size());
  metrics = {dataplane::kLoopback, choose_status_port(config.cluster.id, processes)};
}

Config make_config(const ProcessClusterOptions& options, const std::string& directory) {
  Config config;
  config.path = directory + "/cluster.toml";
  ClusterConfig& cluster = config.cluster;
  CHECK(getrandom(&cluster.id, sizeof cluster.id, 0) == sizeof cluster.id);
  cluster.id = (cluster.id >> 1) | 1;  // TOML integers are signed
  cluster.durability = options.disk ? Durability::kDisk : Durability::kMemory;
  cluster.transport = options.memif ? TransportKind::kDpdk : TransportKind::kUdp;
  if (!options.memif) cluster.mtu = loopback_mtu();
  if (options.mtu != 0) cluster.mtu = options.mtu;
  cluster.partitions = std::max(options.partitions, 1u);
  cluster.hash_tags = offers_redis();
  const std::uint32_t copies = options.replicas == 0 ? kDevReplicas : options.replicas;
  const std::uint32_t replicas = copies * cluster.partitions;
  const std::uint32_t proxies = copies == kDevServers ? kDevServers : 1;
  const std::vector<std::uint16_t> ports = free_ports(kAcceptors + replicas + proxies + 1);
  const auto group = static_cast<std::uint32_t>(cluster.id & 0xffff);
  cluster.group = {0xefc00000u | group, ports.back()};  // 239.192.0.0/14 is for organisations
  if (options.memif) cluster.group.port = kMemifGroupPort;
  if (options.fanout) {
    cluster.dissemination = consensus::Dissemination::kFanout;
    cluster.group = {};
  }
  for (const std::string& name : service_names()) cluster.services.push_back({name});
  const auto add = [&](NodeKind kind) {
    NodeConfig node;
    node.kind = kind;
    const auto number = static_cast<std::uint32_t>(cluster.nodes.size() + 1);
    node.id = consensus::NodeId{number};
    node.name = to_string(kind) + std::to_string(cluster.count(kind) + 1);
    node.address = {dataplane::kLoopback, ports[number - 1]};
    if (kind == NodeKind::kProxy) node.listen = {dataplane::kLoopback, options.port};
    if (kind != NodeKind::kProxy && options.disk) node.directory = directory + "/" + node.name;
    if (kind == NodeKind::kAcceptor && options.disk) node.log_mb = kDevLogMb;
    cluster.nodes.push_back(node);
  };
  for (std::uint32_t i = 0; i < kAcceptors; ++i) add(NodeKind::kAcceptor);
  for (std::uint32_t i = 0; i < replicas; ++i) {
    add(NodeKind::kReplica);
    if (cluster.partitions == 1) continue;
    cluster.nodes.back().partitions = consensus::PartitionMask{std::uint64_t{1} << i / copies};
  }
  for (std::uint32_t i = 0; offers_redis() && i < proxies; ++i) add(NodeKind::kProxy);
  if (options.servers) group_into_servers(cluster);
  if (options.memif) connect_to_hub(cluster, directory);
  config.process.runtime = directory;
  return config;
}

Result<Config> make_config_for_backup(ProcessClusterOptions options, const std::string& directory) {
  const auto recorded = cluster_for_backup(options.backup);
  if (!recorded) return recorded.error();
  // These two only give the number of replicas, whose partitions are replaced below.
  options.replicas = 1;
  options.partitions = recorded->count(NodeKind::kReplica);
  Config config = make_config(options, directory);
  ClusterConfig& cluster = config.cluster;
  cluster.id = recorded->id;
  cluster.partitions = recorded->partitions;
  cluster.hash_tags = recorded->hash_tags;
  cluster.limits = recorded->limits;
  cluster.services = recorded->services;
  for (std::size_t i = 0; i < recorded->nodes.size(); ++i) {
    cluster.nodes[kAcceptors + i].partitions = recorded->nodes[i].partitions;
  }
  return config;
}

}  // namespace

NodeConfig extra_client(const ClusterConfig& cluster, const std::string& directory) {
  NodeConfig node;
  node.kind = NodeKind::kProxy;
  node.id = consensus::kNoNode;
  node.name = "client";
  node.address = {dataplane::kLoopback, 0};
  if (cluster.transport == TransportKind::kDpdk) {
    place_on_hub(node, static_cast<std::uint32_t>(servers_of(cluster).size()) + 1, directory);
  } else {
    node.address.port = free_ports(1).front();
  }
  return node;
}

bool can_serve_without(const ClusterConfig& cluster, const std::set<std::string>& ended) {
  std::uint32_t acceptors_ended = 0;
  std::uint64_t partitions = 0;
  std::uint64_t partitions_served = 0;
  for (const NodeConfig& node : cluster.nodes) {
    const bool runs = !ended.contains(node.name);
    if (node.kind == NodeKind::kProxy && !runs) return false;
    if (node.kind == NodeKind::kAcceptor && !runs) ++acceptors_ended;
    if (node.kind != NodeKind::kReplica) continue;
    partitions |= raw(node.partitions);
    if (runs) partitions_served |= raw(node.partitions);
  }
  const bool majority =
      acceptors_ended == 0 || 2 * acceptors_ended < cluster.count(NodeKind::kAcceptor);
  return majority && partitions_served == partitions;
}

Status watch_start(ProcessFamily& family, const ClusterConfig& cluster) {
  const std::string reaped = family.reap();
  std::string failed = reaped;
  std::set<std::string> ended;
  bool is_server = false;
  for (const Server& server : servers_of(cluster)) {
    is_server |= server.name == reaped;
    for (const NodeConfig& node : server.nodes) {
      const bool ended_alone = has_line(family.log_path(server.name), node.name + kEndedAlone);
      if (ended_alone && failed.empty()) failed = server.name;
      if (ended_alone || family.pid(server.name) == 0) ended.insert(node.name);
    }
  }
  if (failed.empty()) return {};
  const std::string whose = reaped.empty() ? "a node of '" : "'";
  const Error error{whose + failed + "' has ended: " + why_ended(family.log_path(failed))};
  if ((!reaped.empty() && !is_server) || !can_serve_without(cluster, ended)) return error;
  if (!reaped.empty()) print_error(error.message);
  return {};
}

Status ProcessCluster::make_directory() {
  const std::string& wanted = options_.directory;
  std::error_code failure;
  // An existing directory may be the user's own, such as the current one, and stays as it is.
  if (!std::filesystem::exists(wanted, failure)) (void)recovery::make_private_directory(wanted);
  // Whoever can connect to the hub's sockets sees the packets.
  if (options_.memif) (void)recovery::make_private_directory(wanted + "/hub");
  std::filesystem::create_directories(wanted + (options_.memif ? "/hub" : ""), failure);
  if (failure) {
    return Error{wanted + ": cannot be created (" + failure.message() +
                 "); name a directory that this user may write to with --dir"};
  }
  directory_ = std::filesystem::canonical(wanted);
  if (directory_.size() > kDirectoryBytesMax) {
    return Error{directory_ +
                 ": too long for the sockets that go there; name a directory of at "
                 "most " +
                 std::to_string(kDirectoryBytesMax) + " bytes with --dir"};
  }
  return {};
}

Status ProcessCluster::take_up() {
  const std::string path = directory_ + "/cluster.toml";
  auto loaded = load_config(path);
  if (!loaded) return loaded.error();
  const bool disk = loaded->cluster.durability == Durability::kDisk;
  const bool memif = loaded->cluster.transport == TransportKind::kDpdk;
  if (!disk && !options_.disk) return {};  // its promises went with its processes
  if (disk != options_.disk || memif != options_.memif) {
    return Error{
        path + ": belongs to a cluster with durability " + (disk ? "disk" : "memory") + " over " +
        (memif ? "memif" : "udp") +
        "; pass the same --durability and --transport, or name another directory with --dir"};
  }
  if (options_.partitions != 0 && options_.partitions != loaded->cluster.partitions) {
    return Error{
        path +
        ": belongs to a cluster with partitions = " + std::to_string(loaded->cluster.partitions) +
        ", which cannot be changed; leave --partitions out, or name another directory with --dir"};
  }
  if (Status same = expect_same_shape(*loaded); !same) return same;
  config_ = std::move(loaded).value();
  if (Status moved = move_here(config_, directory_); !moved) return moved;
  again_ = true;
  return {};
}

Status ProcessCluster::expect_same_shape(const Config& found) const {
  if (!options_.servers && !found.cluster.servers.empty()) {
    return Error{found.path +
                 ": belongs to a cluster whose nodes share servers; leave --per-node out, or name "
                 "another directory with --dir"};
  }
  const std::size_t replicas = found.cluster.count(NodeKind::kReplica);
  if (options_.replicas != 0 && options_.replicas * found.cluster.partitions != replicas) {
    return Error{found.path + ": belongs to a cluster with " + std::to_string(replicas) +
                 " replicas; leave --replicas out, or name another directory with --dir"};
  }
  if (options_.secret && found.cluster.secret_file.empty()) {
    return Error{found.path +
                 ": belongs to a cluster without a secret; leave --secret out, or name another "
                 "directory with --dir"};
  }
  if (options_.mtu == 0 || options_.mtu == found.cluster.mtu) return {};
  return Error{found.path +
               ": belongs to a cluster with mtu = " + std::to_string(found.cluster.mtu) +
               "; leave --mtu out, or name another directory with --dir"};
}

/// Logs that belong to no cluster.toml are of a cluster within one process.
Status ProcessCluster::expect_no_logs() const {
  for (const NodeConfig& node : config_.cluster.nodes) {
    const std::string path = directory_ + "/" + node.name + "/acceptor.log";
    if (node.kind != NodeKind::kAcceptor || !std::filesystem::exists(path)) continue;
    return Error{path +
                 ": belongs to a cluster that runs in one process; start it without --processes, "
                 "or name another directory with --dir"};
  }
  return {};
}

Status ProcessCluster::configure_proxies() {
  const auto set = [](std::string& path, const std::string& wanted) {
    if (!wanted.empty()) path = std::filesystem::absolute(wanted);
  };
  if (options_.proxy_threads != 0) {
    config_.process.proxy_threads = options_.proxy_threads;
    config_.process.automatic_proxy_threads = false;
  }
  std::uint32_t port = options_.port;
  for (NodeConfig& node : config_.cluster.nodes) {
    if (node.kind != NodeKind::kProxy) continue;
    if (port > UINT16_MAX) {
      return Error{"--port: the proxies listen on consecutive ports, and '" + node.name +
                   "' would get " + std::to_string(port) + "; name a lower port"};
    }
    node.listen.port = static_cast<std::uint16_t>(port++);
    set(node.password_file, options_.password_file);
    if (!options_.tls.cert_file.empty()) node.tls = {};
    set(node.tls.cert_file, options_.tls.cert_file);
    set(node.tls.key_file, options_.tls.key_file);
    set(node.tls.client_ca_file, options_.tls.client_ca_file);
  }
  return {};
}

Result<ProcessCluster> ProcessCluster::prepare(const ProcessClusterOptions& options) {
  ProcessCluster cluster(options);
  if (Status made = cluster.make_directory(); !made) return made.error();
  const std::string& directory = cluster.directory_;
  if (std::filesystem::exists(directory + "/cluster.toml")) {
    if (Status taken = cluster.take_up(); !taken) return taken.error();
  }
  if (!cluster.again_) {
    auto config = options.backup.empty() ? make_config(options, directory)
                                         : make_config_for_backup(options, directory);
    if (!config) return config.error();
    cluster.config_ = std::move(config).value();
    if (Status free = cluster.expect_no_logs(); !free) return free.error();
    if (Status added = add_secret(options, directory, cluster.config_.cluster); !added) {
      return added.error();
    }
  }
  if (Status set = cluster.configure_proxies(); !set) return set.error();
  if (Status alone = cluster.expect_no_others(); !alone) return alone.error();
  ClusterConfig& nodes = cluster.config_.cluster;
  if (options.disk) size_logs(nodes, options.log_mb);
  for (ServiceConfig& service : nodes.services) {
    if (options.memory_mb != 0) service.memory_mb = options.memory_mb;
  }
  if (!options.workers.empty()) cluster.config_.process.cores["worker"] = options.workers;
  if (!options.execution.empty()) cluster.config_.process.execution = options.execution;
  if (!options.idle.empty()) cluster.config_.process.idle = options.idle;
  if (options.speculation) cluster.config_.process.speculation = *options.speculation;
  if (!options.speculate_writes.empty()) {
    cluster.config_.process.speculate_writes = options.speculate_writes;
  }
  if (!options.recovery.empty()) cluster.config_.process.recovery = options.recovery;
  if (options.status_page) add_status_ports(cluster.config_);
  if (cluster.again_ && !options.memif) {
    if (Status renewed = renew_ports(nodes); !renewed) return renewed.error();
  }
  if (options.disk && !cluster.again_) {
    if (Status expected = expect_logs(nodes); !expected) return expected.error();
  }
  if (Status written = cluster.write_config(); !written) return written.error();
  return cluster;
}

/// Neither nodes of an earlier cluster here, nor anybody at the ports for clients.
Status ProcessCluster::expect_no_others() const {
  for (const NodeConfig& node : config_.cluster.nodes) {
    if (telemetry_pid(directory_, node.name) == 0) continue;
    return Error{directory_ + ": '" + node.name +
                 "' of an earlier cluster still runs there; stop that one, or name another "
                 "directory with --dir"};
  }
  for (const NodeConfig& node : config_.cluster.nodes) {
    const dataplane::Endpoint listen{dataplane::kLoopback, node.listen.port};
    if (node.kind != NodeKind::kProxy || !RedisLink::connect(listen)) continue;
    return Error{to_string(listen) +
                 ": another program listens there; stop it, or name another port with --port"};
  }
  return {};
}

/// As a whole or not at all: a durable cluster is nothing without it.
Status ProcessCluster::write_config() const {
  const std::string begun = config_.path + ".new";
  std::ofstream file(begun);
  file << "# Written by `annulus`"
       << (options_.disk ? ".\n" : "; a new cluster each time it starts.\n") << to_toml(config_);
  file.close();
  const int written = file ? open(begun.c_str(), O_RDONLY | O_CLOEXEC) : -1;
  const bool whole = written >= 0 && fsync(written) == 0;
  if (written >= 0) close(written);
  if (whole && rename(begun.c_str(), config_.path.c_str()) == 0) {
    return recovery::sync_directory(directory_);  // before there are logs that belong to it
  }
  return Error{config_.path + ": cannot be written: " + std::strerror(errno)};
}

std::vector<std::string> ProcessCluster::hub_arguments() const {
  const std::size_t ports = servers_of(config_.cluster).size() + options_.hub_ports_more;
  std::vector<std::string> words = {"hub", "--dir", directory_ + "/hub"};
  words.insert(words.end(), {"--ports", std::to_string(ports)});
  words.insert(words.end(), {"--mtu", std::to_string(config_.cluster.mtu)});
  if (config_.process.idle == "doze") words.insert(words.end(), {"--doze-with", directory_});
  return words;
}

Status ProcessCluster::start_hub(ProcessFamily& family, const StopSignals& signals) const {
  family.start("hub", hub_arguments());
  for (int i = 0; i < 300; ++i) {
    const std::string told = last_line(family.log_path("hub"));
    if (told == "ready") return {};
    if (!family.reap().empty()) return Error{"the hub has ended: " + told};
    if (signals.wait(100)) return Error{"interrupted before the hub served"};
  }
  return Error{"the hub is not ready after 30 s; see " + family.log_path("hub")};
}

/// Every process that runs has said so.
Status ProcessCluster::wait_until_ready(const ProcessFamily& family, const StopSignals& signals,
                                        int within_s, const std::function<Status()>& watch) const {
  const auto starts = [&](const Server& server) {
    return family.pid(server.name) != 0 && !has_line(family.log_path(server.name), "ready");
  };
  const std::vector<Server> servers = servers_of(config_.cluster);
  for (int attempt = 0;; ++attempt) {
    if (Status goes_on = watch(); !goes_on) return goes_on;
    const auto late = std::ranges::find_if(servers, starts);
    if (late == servers.end()) return {};
    if (attempt == 10 * within_s) {
      return Error{late->name + " is not ready after " + std::to_string(within_s) +
                   " s; see the nodes' logs in " + directory_};
    }
    if (signals.wait(100)) return Error{"interrupted before the cluster served"};
  }
}

std::vector<std::string> ProcessCluster::arguments(const Server& server, bool bootstrap) const {
  const bool members = server.has(NodeKind::kAcceptor) || server.has(NodeKind::kReplica);
  std::vector<std::string> arguments = {members ? "node" : "proxy", "--config", config_.path,
                                        "--name", server.name};
  if (!options_.backup.empty()) {
    arguments.insert(arguments.end(), {"--restore", options_.backup, "--hold-clock"});
  } else if (server.has(NodeKind::kAcceptor) && bootstrap) {
    arguments.push_back("--bootstrap");
  }
  return arguments;
}

Status ProcessCluster::start(ProcessFamily& family, const StopSignals& signals) const {
  if (options_.memif) {
    if (Status hub = start_hub(family, signals); !hub) return hub;
  }
  for (const Server& server : servers_of(config_.cluster)) {
    const bool first =
        !options_.disk || std::ranges::any_of(server.nodes, [](const NodeConfig& node) {
          return node.kind == NodeKind::kAcceptor && log_expected(node);
        });
    family.start(server.name, arguments(server, first));
    for (const NodeConfig& node : server.nodes) family.add_node(node.name);
  }
  if (Status written = family.write_pids(); !written) return written;
  // Loading a backup takes as long as its size requires.
  constexpr int kBackupServedWithinS = 24 * 3'600;
  const int within_s =
      options_.backup.empty() ? served_within_s(config_.cluster) : kBackupServedWithinS;
  const auto watch = [&] { return watch_start(family, config_.cluster); };
  bool answered = false;
  for (const NodeConfig& node : config_.cluster.nodes) {
    // A TLS port may require a client certificate, so there the proxy's own word has to do.
    if (node.kind != NodeKind::kProxy || !node.tls.cert_file.empty()) continue;
    Status served = wait_until_served(node.listen, signals, within_s, watch, node.password_file);
    if (!served) return served;
    answered = true;
  }
  // A majority serves, but a new cluster bears no loss before the rest have begun, too.
  if (answered && again_) return {};
  return wait_until_ready(family, signals, within_s, watch);
}

}  // namespace annulus::tools
