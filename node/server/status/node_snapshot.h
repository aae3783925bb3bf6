// All that a node knows about itself at one moment, as plain values. StatusReporter takes a
// snapshot, and derives the node's status and its log lines from nothing else. A value is zero if
// the node lacks the part that provides it, as a proxy lacks a log.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "consensus/ring.h"
#include "node/config.h"
#include "node/server/status/node_status.h"

namespace annulus::tools {

/// The counters and gauges that the status depends on. reporter/node_counters.cc reads them.
struct NodeFigures {
  /// The order of commands, as an acceptor or a replica knows it. See consensus::OrderFigure.
  struct Order {
    consensus::NodeId coordinator = consensus::kNoNode;
    bool coordinates = false;
    std::uint64_t elections_won = 0;
    std::uint64_t decided = 0;
    std::uint64_t delivered = 0;
    bool is_recovering = false;
    bool is_falling_behind = false;
    bool is_history_unconfirmed = false;
    std::int64_t clock_ahead_ms = 0;  // It is negative if this machine's clock is behind.
  };
  /// An acceptor's log.
  struct Log {
    std::uint64_t floor = 0;                               // The log begins at this instance,
    consensus::NodeId floor_held_by = consensus::kNoNode;  // which this replica still needs.
    std::uint64_t free_bytes = 0;
    std::uint64_t full_percent = 0;
    bool is_stalled = false;
    std::uint64_t backup_age_ms = 0;
    std::uint64_t backup_failures = 0;
  };
  /// A replica's execution of commands.
  struct Execution {
    std::uint64_t commands = 0;
    std::uint64_t instance = 0;  // the last one that had commands for this replica
    std::uint64_t deliveries_waiting = 0;
    std::optional<consensus::PartitionMask> partitions;  // those that its state consists of
    bool cannot_merge = false;
    std::map<std::string, StoreSize> stores;  // The key is the service.
  };
  /// A replica's loading of its state, and its giving of that state to others.
  struct Transfer {
    std::uint64_t bytes_to_load = 0;
    std::uint64_t bytes_loaded = 0;
    std::uint64_t key_classes_missing = 0;
    std::uint64_t bytes_from_disk = 0;
    std::uint64_t chunks_received = 0;
    std::uint64_t chunks_sent = 0;
  };
  /// A replica's checkpoints.
  struct Checkpoints {
    std::uint64_t instance = 0;  // of the newest one on disk
    std::uint64_t bytes = 0;
    std::uint64_t written = 0;
    std::uint64_t failed = 0;
    std::uint64_t bytes_written = 0;
    std::uint64_t upgrades_stored = 0;
    /// The replica has fetched a whole state from others, and has yet to write it to its disk.
    bool is_owed = false;
  };
  struct Standby {
    std::optional<std::uint64_t> lag_ms;  // It is empty until the standby has caught up.
  };
  struct Proxy {
    bool has_had_answer = false;
    bool is_ready = false;
    std::uint64_t refused_at_border = 0;
  };
  struct SlowCommand {
    std::string name;
    std::uint64_t running_ms = 0;
  };

  bool disk_hangs() const { return is_storage_stalled || log.is_stalled; }
  bool lacks_state() const { return order.is_recovering && !checkpoints.is_owed; }

  Order order;
  Log log;
  Execution execution;
  Transfer transfer;
  Checkpoints checkpoints;
  Standby standby;
  Proxy proxy;
  std::optional<SlowCommand> slow_command;
  bool is_storage_stalled = false;
  std::optional<dataplane::Endpoint> large_packets_lost_to;
};

struct NodeSnapshot {
  /// Whom the node hears. See the class Peers.
  struct Contacts {
    std::uint32_t acceptors = 0;
    std::uint32_t acceptors_heard = 0;
    bool has_majority = false;
    std::map<std::string, std::uint64_t> silent;
    std::vector<std::string> never_heard;
  };
  struct Acceptor {
    consensus::Configuration members;
    OwnMembership membership;
    bool doubts_copied_log = false;  // See consensus::CopyCheck.
  };
  /// The NodeFault::key() of each fault and each warning that is present.
  struct Faults {
    std::set<std::string> errors;
    std::set<std::string> warnings;
  };

  // One reading of the figures cannot tell the next three. The watches in reporter/ derive them
  // from a series of readings.
  struct LogTrend {
    bool stays_full = false;
    std::uint64_t slow_write_ms = 0;  // It is 0 unless the disk is slow.
  };
  struct RecoveryTrend {
    bool gets_nothing = false;  // The replica lacks its state, and nobody provides it.
    bool has_replayed = false;  // See ReplayWatch.
    std::uint64_t seconds_left = 0;
    std::string progress;  // See LoadEstimate::text().
  };
  struct CheckpointTrend {
    bool cannot_write = false;  // The last attempt has failed.
    std::uint64_t age_seconds = 0;
  };

  NodeKind kind = NodeKind::kAcceptor;
  bool is_ordered = true;  // The mode client-server has no acceptors to order commands.
  NodeFigures figures;
  Contacts contacts;
  std::optional<Acceptor> acceptor;  // Every acceptor has it, and no other node.
  Faults faults;
  LogTrend log;
  RecoveryTrend recovery;
  CheckpointTrend checkpoints;
  bool has_worker_run = false;
  std::uint64_t executed_per_second = 0;
  std::uint64_t process_refused_at_border = 0;     // by all proxies of the node's process
  std::optional<std::uint64_t> memory_free_bytes;  // See NodeStatus.
  std::vector<std::uint16_t> standby_keys;
};

}  // namespace annulus::tools
