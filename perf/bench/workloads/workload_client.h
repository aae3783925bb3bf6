// Runs one workload on Redis ports of 127.0.0.1, in a closed loop: each connection sends a pipeline
// when its previous one has been answered. It shares its cores with the servers, so it checks the
// replies in place, and its cost does not grow with the number of idle connections.
#pragma once

#include <string>
#include <vector>

#include "node/server/process/signals.h"
#include "perf/bench/report.h"
#include "perf/bench/workloads/checked_commands.h"
#include "tools/cli/demo/redis_link.h"

namespace annulus::bench {

struct WorkloadRun {
  std::uint64_t commands = 0;
  std::uint64_t background_writes = 0;
  double per_second = 0;
  LatencyFigures latency;  // of a whole pipeline
};

/// Every method fails at the first reply that is wrong or an error.
class WorkloadClient {
 public:
  /// Deletes all data of the servers, and sets the workload up. Connections take the ports in turn.
  static annulus::Result<WorkloadClient> prepare(const ClientWorkload& workload, std::uint32_t keys,
                                                 const std::vector<std::uint16_t>& ports);

  std::uint32_t keys() const { return commands_.keys(); }
  annulus::Result<WorkloadRun> run(double seconds, const tools::StopSignals& signals);
  Status write_all() { return sweep(ports_.front(), true); }
  Status read_all(std::uint16_t port) { return sweep(port, false); }
  /// With expiry events, a cluster is never idle, so its replicas cannot be compared at one
  /// instance.
  Status disable_events() const;

 private:
  struct Connection {
    tools::RedisLink link;
    std::vector<char> input;  // It holds all replies to a pipeline.
    std::size_t received_bytes = 0;
    std::size_t checked_bytes = 0;
    std::vector<SentCommand> pipeline;  // It is cleared when all of it has been answered.
    std::size_t answered = 0;
    double sent_at_s = 0;
  };

  WorkloadClient(const ClientWorkload& workload, CheckedCommands commands,
                 std::vector<std::uint16_t> ports)
      : workload_(workload), commands_(std::move(commands)), ports_(std::move(ports)) {}

  annulus::Result<Connection> connect(std::uint16_t port, std::uint32_t pipeline) const;
  annulus::Result<std::vector<Connection>> connect_all(std::uint32_t count) const;
  Status sweep(std::uint16_t port, bool writes);
  Status send_next(Connection& connection, std::uint32_t number, double now_s);
  Status receive(Connection& connection);

  const ClientWorkload workload_;
  CheckedCommands commands_;
  const std::vector<std::uint16_t> ports_;
  std::string request_;
};

}  // namespace annulus::bench
