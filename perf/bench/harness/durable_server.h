// A server of the Redis protocol in a process of its own, which an experiment kills and starts
// again from its directory: a cluster with logs, or redis-server.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "perf/bench/harness/child.h"
#include "perf/bench/harness/counter_values.h"
#include "perf/bench/load/redis_load.h"
#include "tools/cli/process/reserved_ports.h"

namespace annulus::bench {

/// Three acceptors, replicas and a proxy in one process.
struct DurableCluster {
  static constexpr std::uint32_t kConnections = 64;
  static constexpr std::uint32_t kPipeline = 50;

  std::uint32_t state_mb = 512;
  std::uint32_t value_bytes = 1'024;
  std::uint32_t log_mb = 1'024;
  std::uint32_t replicas = 2;
  std::string recovery = "ranges";

  /// The memory limit of each service.
  std::uint32_t memory_mb() const;
  std::vector<std::string> command() const;
  /// Returns a load of writes whose keys have `state_mb` of values. It repeats refused commands.
  RedisLoad make_load() const;
  /// "512 MB, 2 replicas"
  std::string label() const;
  /// One that says what it was measured on.
  Result result(const std::string& label) const;
};

/// The telemetry snapshot of `process`, as soon as it serves one at `path`.
annulus::Result<std::string> await_telemetry(const std::string& path, Child& process);

class DurableServer {
 public:
  /// Kills the one that runs, starts `command` with `--port` and `--dir`, and connects the load.
  /// Returns the seconds from the start until the port is open.
  annulus::Result<double> start(std::vector<std::string> command, RedisLoad& load);
  const Stopwatch& since_start() const { return since_start_; }
  std::uint16_t port() const { return port_.first(); }
  /// Writes a new key. Call it just before a restart, and read_last_key() after it.
  Status write_last_key();
  /// Fails unless the key has the value that was written.
  Status read_last_key() const;
  /// These two are of a cluster.
  annulus::Result<CounterValues> metrics() const;
  annulus::Result<std::uint64_t> decided_instance() const;
  /// For an error: what the cluster has said, and its counters that are not 0.
  std::string account() const;
  /// The reply to a command, on a connection of its own. After an error it is sent again.
  annulus::Result<std::string> call(const std::vector<std::string>& command) const;

 private:
  annulus::Result<std::string> telemetry() const;

  const ScratchDirectory directory_;
  const tools::ReservedPorts port_;
  std::unique_ptr<Child> process_;
  Stopwatch since_start_;
  std::uint32_t last_key_ = 0;
};

}  // namespace annulus::bench
