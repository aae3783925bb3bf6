// A cluster of processes on this machine, three servers or one process a node: its configuration,
// its directory, its hub, and the start of them all. For `annulus dev --processes`, `annulus chaos`
// and benchmarks.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>

#include "node/assembly/server.h"
#include "node/config.h"
#include "tools/cli/dev/dev_directory.h"
#include "tools/cli/dev/process_family.h"

namespace annulus::tools {

class StopSignals;

constexpr std::uint32_t kDevServers = 3;
/// The replicas of each partition, unless the options name another number.
constexpr std::uint32_t kDevReplicas = 2;

struct ProcessClusterOptions {
  std::string directory;             // of the configuration, pids, logs and sockets
  bool disk = false;                 // durability disk; the acceptors' logs are in there too
  bool memif = false;                // over `annulus hub`; otherwise UDP on the loopback interface
  std::uint16_t port = 6379;         // of the first proxy; further proxies take the following ports
  std::string password_file = {};    // of the port's clients; "": as it was
  std::string workers;               // CPUs on which each replica executes; "": chosen
  std::string execution;             // how its workers share the commands; "": as it was
  std::string recovery;              // see ProcessConfig; "": as it was
  std::uint32_t log_mb = 0;          // of each acceptor, at least; 0: kDevLogMb, or what it has
  std::uint32_t memory_mb = 0;       // of each service; 0: as it was
  std::uint32_t partitions = 0;      // 0: as it was
  std::uint32_t hub_ports_more = 0;  // of the hub, beside those of the processes
  int death_signal = SIGTERM;        // see ProcessFamily
  /// Three processes, server1 to server3, with one hub port each; otherwise a process a node. A
  /// disk cluster that was created with a process a node stays that way.
  bool servers = false;
  /// 0: as it was; for a new cluster 1,500 over memif, and over UDP what the loopback carries.
  std::uint32_t mtu = 0;
  std::string idle = {};  // see ProcessConfig; "": as it was
  /// The keys of ProcessConfig with these names. An empty one stays as it was.
  std::optional<bool> speculation = {};
  std::string speculate_writes = {};
  TlsOptions tls = {};  // of the Redis port; without a certificate: as it was
  /// A new cluster uses the secret in DIR/cluster.key, which is created if it is missing.
  bool secret = false;
  bool encrypt = true;
  /// For each partition; 0: as it was, or kDevReplicas. With kDevServers of them, every server
  /// also has a proxy.
  std::uint32_t replicas = 0;
  std::uint32_t proxy_threads = 0;  // 0: as it was
  /// The processes get metrics ports on 127.0.0.1, unless the user has put others into the file.
  bool status_page = false;
  /// Servers in memory begin with the backup in this directory, and their clock is held.
  std::string backup = {};
  bool fanout = false;  // A new cluster uses it instead of multicast.
};

/// The addresses of a native client that is none of the nodes, on the hub's next port.
NodeConfig extra_client(const ClusterConfig& cluster, const std::string& directory);

/// Whether the nodes that have not `ended` are a majority of the acceptors, a replica for every
/// partition, and all proxies.
bool can_serve_without(const ClusterConfig& cluster, const std::set<std::string>& ended);

/// Call this while a cluster starts. It reports each process that has ended, and fails as soon as
/// the remaining nodes cannot serve.
Status watch_start(ProcessFamily& family, const ClusterConfig& cluster);

/// Three acceptors, the replicas of each partition and, if this program has anything for Redis
/// clients, one proxy or three. As servers, each has an acceptor, and replicas are dealt out in
/// turn. A single proxy is on the third server.
class ProcessCluster {
 public:
  /// Makes the directory and writes DIR/cluster.toml; a disk cluster that is there is taken up
  /// again, and never written over.
  static Result<ProcessCluster> prepare(const ProcessClusterOptions& options);

  /// Starts the hub and all nodes in `family`, and waits until the proxies serve; without one,
  /// until all nodes are ready.
  Status start(ProcessFamily& family, const StopSignals& signals) const;
  /// What a process is started with. In `family` it has the server's name.
  std::vector<std::string> arguments(const Server& server, bool bootstrap) const;
  std::vector<std::string> hub_arguments() const;

  /// Writes DIR/cluster.toml, as prepare() does.
  Status write_config() const;

  const std::string& directory() const { return directory_; }
  const Config& config() const { return config_; }

 private:
  explicit ProcessCluster(const ProcessClusterOptions& options) : options_(options) {}
  Status make_directory();
  Status take_up();
  Status expect_same_shape(const Config& found) const;
  Status expect_no_logs() const;
  Status configure_proxies();
  Status expect_no_others() const;
  Status start_hub(ProcessFamily& family, const StopSignals& signals) const;
  Status wait_until_ready(const ProcessFamily& family, const StopSignals& signals, int within_s,
                          const std::function<Status()>& watch) const;

  ProcessClusterOptions options_;
  std::string directory_;  // canonical
  Config config_;
  bool again_ = false;  // the directory holds a cluster whose acceptors have logs
};

}  // namespace annulus::tools
