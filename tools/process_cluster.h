// A cluster of processes on this machine, one a node: its configuration, its directory, its hub,
// and the start of them all. For `annulus dev --processes` and `annulus chaos`.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "node/config.h"
#include "tools/dev_directory.h"
#include "tools/process_family.h"

namespace annulus::tools {

class StopSignals;

struct ProcessClusterOptions {
  std::string directory;  // of the configuration, pids, logs and sockets
  bool disk = false;      // durability disk; the acceptors' logs are in there too
  bool memif = false;     // over `annulus hub`; otherwise UDP on the loopback interface
  std::uint16_t port = 6379;
  std::string password_file = {};    // of the port's clients; "": as it was
  std::string workers;               // CPUs on which each replica executes; "": chosen
  std::string execution;             // how its workers share the commands; "": as it was
  std::string recovery;              // see ProcessConfig; "": as it was
  std::uint32_t log_mb = 0;          // of each acceptor, at least; 0: kDevLogMb, or what it has
  std::uint32_t memory_mb = 0;       // of each service; 0: as it was
  std::uint32_t partitions = 0;      // each with two replicas; 0: as it was
  std::uint32_t hub_ports_more = 0;  // of the hub, beside those of the nodes
  int death_signal = SIGTERM;        // see ProcessFamily
};

/// The addresses of a native client that is none of the nodes, on the hub's next port.
NodeConfig extra_client(const ClusterConfig& cluster, const std::string& directory);

/// Of a cluster that is being started: says which process has ended. Fails if nothing can be served
/// without it: others are missed only when there are too few.
Status watch_start(ProcessFamily& family, const ClusterConfig& cluster);

/// Three acceptors, two replicas for each partition and, if this program has anything for Redis
/// clients, a proxy.
class ProcessCluster {
 public:
  /// Makes the directory and writes DIR/cluster.toml; a disk cluster that is there is taken up
  /// again, and never written over.
  static Result<ProcessCluster> prepare(const ProcessClusterOptions& options);

  /// Starts the hub and all nodes in `family`, and waits until the proxy serves; without one, until
  /// all nodes are ready.
  Status start(ProcessFamily& family, const StopSignals& signals) const;
  /// What a node is started with.
  std::vector<std::string> arguments(const NodeConfig& node, bool bootstrap) const;

  const std::string& directory() const { return directory_; }
  const Config& config() const { return config_; }

 private:
  explicit ProcessCluster(const ProcessClusterOptions& options) : options_(options) {}
  Status make_directory();
  Status take_up();
  Status expect_no_logs() const;
  Status expect_no_others() const;
  Status write_config() const;
  Status start_hub(ProcessFamily& family, const StopSignals& signals) const;
  Status wait_until_ready(const ProcessFamily& family, const StopSignals& signals, int within_s,
                          const std::function<Status()>& watch) const;

  ProcessClusterOptions options_;
  std::string directory_;  // canonical
  Config config_;
  bool again_ = false;  // the directory holds a cluster whose acceptors have logs
};

}  // namespace annulus::tools
