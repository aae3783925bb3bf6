// What one process concludes from its counters of the last one to two seconds. It is the answer to
// `GET /status.json`, which the status page, `annulus top` and `annulus bench load` show.
#pragma once

#include <array>
#include <map>

#include "node/server/status/cluster_report.h"

namespace annulus::tools {

struct StoreUse {
  std::string service;
  std::uint64_t used_bytes = 0;
  std::uint64_t limit_bytes = 0;  // never 0
  bool can_evict = false;
};

/// The shares of a period in which all workers of a replica waited for single commands.
struct WorkerWaits {
  struct Cause {
    std::string text;
    double share = 0;
  };
  std::string replica;
  double share = 0;
  std::vector<Cause> causes = {};  // The worst comes first.
};

struct StageLoad {
  std::string node;
  std::string stage;  // such as "worker2"
  std::uint64_t cpu = 0;
  double busy = 0;  // the share of the time in which it did work
  /// It had work in nearly every turn, so its thread used all the time that it was given.
  bool is_never_idle = false;
  /// It spends much of the time in long turns, which delay everything else on its CPU.
  bool blocks_cpu = false;
};

/// The traffic of a process's DPDK port, or of all its sockets. The rates are for one second.
struct NetworkLoad {
  struct Flow {
    double packets = 0;
    double bytes = 0;
  };
  std::string transport;  // such as "DPDK on 0000:01:00.0"
  std::uint32_t mtu = 0;
  std::uint64_t link_mbps = 0;  // It is 0 if the speed is unknown.
  Flow received = {};
  Flow sent = {};
  double errors = 0;     // Packets that were damaged or too long, or that the device refused.
  double overflows = 0;  // Packets that found a queue full.
  /// The highest fill of a receive queue in the period. Only a DPDK port has these two.
  std::optional<double> receive_queue_fill = {};
  std::optional<std::uint64_t> frames_waiting_to_send = {};
};

/// The native clients of the whole cluster, as they report to each replica.
struct NativeLoad {
  double clients = 0;
  double commands_per_second = 0;
  double timeouts_per_second = 0;
  std::uint64_t p50_ns = 0;
  std::uint64_t p99_ns = 0;
};

struct ProcessReport {
  struct Node {
    std::string name;
    std::string server;
    NodeKind kind = NodeKind::kAcceptor;
    bool local = false;
    std::string state;
  };
  struct Recovery {
    std::string text;
    std::optional<double> done;  // It is empty during log replay, whose end keeps moving.
  };
  /// The time in ms, client commands and ordered commands a second, and p50 and p99 in ns.
  using Point = std::array<std::uint64_t, 5>;

  Finding::Level level() const {
    return findings.empty() ? Finding::Level::kNote : findings.front().level;
  }
  bool serves() const { return level() != Finding::Level::kOutage; }

  std::string cluster;
  std::string process;
  std::string release;
  std::vector<Finding> findings;  // The worst comes first.
  std::string headline;
  std::string coordinator;
  std::uint32_t acceptors = 0;
  std::uint32_t acceptors_heard = 0;
  std::vector<Node> nodes;
  std::vector<std::string> ring;
  double commands_per_second = 0;  // of its proxies
  double ordered_per_second = 0;
  double clients = 0;        // of its proxies
  std::uint64_t p50_ns = 0;  // of its proxies and the native clients together
  std::uint64_t p99_ns = 0;
  std::uint64_t log_write_ns = 0;
  NativeLoad native;
  /// The mean time of a command in each service that has executed any.
  std::map<std::string, double> command_ns;
  std::vector<StoreUse> stores;
  std::vector<StageLoad> stages;
  std::vector<WorkerWaits> worker_waits;
  std::vector<Recovery> recoveries;
  std::optional<GroupSummary> summary;
  std::optional<std::vector<Point>> history;
  std::optional<NetworkLoad> network;  // A cluster in one process has none.
};

}  // namespace annulus::tools
