// What a node says about itself, over the cluster's network (version_handshake.h) and in answer to
// `GET /status`. running_status() fills it in. All fields are empty if the node has not answered.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "node/config.h"
#include "node/server/status/member_list.h"

namespace annulus::tools {

/// Under load a replica is always a little behind. Up to so many instances, it counts as caught up.
constexpr std::uint64_t kCaughtUpLagMax = 1'024;

struct StoreSize {
  std::uint64_t used_bytes = 0;
  std::uint64_t limit_bytes = 0;
  std::uint64_t uncounted_bytes = 0;  // what the newest feature level would add to `used_bytes`
  bool can_evict = false;
  /// Only a standby tells its own setting, because the limit does not wait for that.
  std::optional<std::uint64_t> memory_mb = {};
};

struct LogStatus {
  std::uint64_t free_bytes = 0;
  std::uint64_t full_percent = 0;
  bool full = false;
  std::uint64_t slow_write_ms = 0;  // It is 0 unless the disk is slow.
};

struct CheckpointStatus {
  std::uint64_t instance = 0;
  std::uint64_t bytes = 0;
  std::uint64_t age_seconds = 0;
};

struct NodeStatus {
  /// Returns a replica's position, or the last instance that an acceptor knows to be decided.
  std::optional<std::uint64_t> instance() const { return position ? position : decided; }
  bool has_slow_disk() const { return log && log->slow_write_ms != 0; }
  std::uint64_t state_bytes() const {
    std::uint64_t bytes = 0;
    for (const auto& [service, size] : stores) bytes += size.used_bytes;
    return bytes;
  }
  /// It is false if the replica would have to build a checkpoint in memory, and has too little.
  bool has_room_for_copy() const { return memory_free_bytes.value_or(UINT64_MAX) >= state_bytes(); }
  StoreSize store(const std::string& service) const {
    return stores.contains(service) ? stores.at(service) : StoreSize{};
  }

  std::string name;
  NodeKind kind = NodeKind::kAcceptor;
  std::string address;
  std::string release;
  std::string waits;  // It says what keeps the node from working, as in "recovers its state".
  OwnMembership membership;

  // A node has these once it runs.
  std::optional<consensus::VersionSupport> supports;
  std::map<std::string, std::uint64_t> silent;  // It has the seconds of silence, by address.
  std::vector<std::string> never_heard;
  std::string large_packets_lost_to;
  std::vector<std::string> faults;  // These and the warnings are NodeFault::key()s.
  std::vector<std::string> warnings;
  bool slow_command = false;
  std::optional<std::uint64_t> decided;
  std::uint64_t refused_at_border = 0;

  // Only a running acceptor has these.
  std::optional<std::uint64_t> coordinator;  // It is a member's id, or 0.
  bool coordinates = false;
  std::uint64_t floor = 0;
  std::int64_t clock_ahead_ms = 0;
  std::optional<LogStatus> log;
  std::uint64_t backup_age_ms = 0;  // It is 0 unless a continuous backup has reported.
  std::uint64_t backup_failures = 0;

  // Only a running replica has these, and the last two only if there are several groups.
  std::optional<std::uint64_t> position;
  bool recovering = false;
  bool falling_behind = false;
  bool gets_nothing = false;  // It lacks its state, and no replica provides it.
  bool cannot_write = false;
  bool cannot_merge = false;
  std::uint64_t upgrades_stored = 0;
  std::uint64_t key_classes_missing = 0;
  // The first two grow while it loads its state, and while it writes one that it has fetched.
  std::uint64_t loaded_bytes = 0;
  std::uint64_t stored_bytes = 0;
  std::uint64_t recovery_seconds_left = 0;
  std::optional<consensus::PartitionMask> partitions;
  std::map<std::string, StoreSize> stores;  // The key is the service.
  std::optional<CheckpointStatus> checkpoint;
  /// Only a replica without a disk tells it, and a standby that cannot write to its disk.
  std::optional<std::uint64_t> memory_free_bytes;
  std::optional<std::uint64_t> standby_lag_ms;  // A standby tells it once it has caught up.
  std::optional<std::uint32_t> standby_partition;
  std::vector<std::uint16_t> standby_keys;  // The ids of its secret's keys, the current one first.
  std::optional<std::uint64_t> executed_per_second;
  std::string server;
  std::optional<std::uint64_t> build;  // Only a program with its own services reports it.

  // A replica that waits to be admitted says how much its machine and each service can hold.
  std::optional<std::uint64_t> memory_bytes;
  std::map<std::string, std::uint64_t> memory_mb;

  std::string received_json;  // See status_json.h.
};

/// One node that the configuration file lists, or that is a member by now, and what it answered.
struct NodeAnswer {
  bool has_status() const { return !told.name.empty(); }
  bool is_starting() const { return refusal.starts_with("runs but"); }
  const std::string& display_name() const { return name == "-" ? address : name; }

  std::string name = "-";  // It stays "-" if the file does not list the node.
  NodeKind kind = NodeKind::kAcceptor;
  std::string address;
  NodeStatus told;
  /// It answered something else: "speaks wire version 3, and this release 2".
  std::string refusal;
  /// It is a replica, and has executed a probe (order_probe.h) of this round of questions.
  bool executed_probe = false;
};

/// A peer that cannot work with a node. `GET /peers` lists them.
struct RefusedPeer {
  std::string name;
  std::string address;
  std::string refusal;
};

}  // namespace annulus::tools
