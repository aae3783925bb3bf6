// A server of the Redis protocol in a process of its own, which an experiment kills and starts
// again from its directory: a cluster with logs, or redis-server.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "perf/bench/child.h"
#include "perf/bench/redis_load.h"

namespace annulus::bench {

/// Three acceptors, replicas and a proxy in one process.
struct DurableCluster {
  std::uint32_t state_mb = 512;
  std::uint32_t value_bytes = 1'024;
  std::uint32_t log_mb = 1'024;
  std::uint32_t replicas = 2;
  std::string recovery = "classic";

  std::vector<std::string> command() const;
  /// "512 MB, 2 replicas"
  std::string label() const;
  /// One that says what it was measured on.
  Result result(const std::string& label) const;
};

/// What the counters of a cluster say.
struct ClusterStanding {
  std::uint64_t decided = 0;                     // instances
  std::uint64_t executed = ~std::uint64_t{0};    // by the replica that is furthest behind
  std::uint64_t held_least = ~std::uint64_t{0};  // by a replica's newest checkpoint
  std::uint64_t held_most = 0;
  // Of all nodes together.
  std::uint64_t checkpoints = 0;
  std::uint64_t checkpoints_under_way = 0;
  std::uint64_t held_back = 0;  // times that commands found no room in the logs, or were paced
  std::uint64_t replicas_retired = 0;
};

class DurableServer {
 public:
  /// Kills the one that runs, starts `command` with `--port` and `--dir`, and connects the load.
  /// Returns the seconds from the start until that is done.
  annulus::Result<double> start(std::vector<std::string> command, RedisLoad& load);
  /// Of a cluster.
  annulus::Result<ClusterStanding> standing() const;
  /// For an error: what the cluster has said, and its counters that are not 0.
  std::string account() const;
  /// The reply to a command, on a connection of its own. After an error it is sent again.
  annulus::Result<std::string> call(const std::vector<std::string>& command) const;

 private:
  annulus::Result<std::string> telemetry() const;

  const ScratchDirectory directory_;
  const std::uint16_t port_ = tools::free_tcp_port();
  std::unique_ptr<Child> process_;
};

}  // namespace annulus::bench
