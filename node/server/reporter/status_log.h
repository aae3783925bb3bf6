// Decides which changes of a node's status are worth a line in its log. It remembers what has been
// logged, and prints nothing itself. StatusReporter owns it.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "node/config.h"
#include "node/server/status/node_snapshot.h"

namespace annulus::tools {

class StatusLog {
 public:
  using Clock = std::chrono::steady_clock;

  struct Line {
    std::string text;  // It follows the node's name.
    bool is_error = false;
  };
  using Lines = std::vector<Line>;

  /// Under load, checkpoints follow each other within seconds, which would flood the log.
  static constexpr std::chrono::minutes kDiskLineEvery{1};
  static constexpr std::chrono::seconds kRecoveryLineEvery{5};

  /// `cluster` outlives it.
  explicit StatusLog(const ClusterConfig& cluster) : cluster_(cluster) {}

  /// Returns the lines that are due. `waits` is what node_waits() has returned for the snapshot.
  Lines note(const NodeSnapshot& node, const std::string& waits, Clock::time_point now);

 private:
  void note_faults(const std::set<std::string>& faults, Lines& lines);
  void note_floor(const NodeSnapshot& node, Clock::time_point now, Lines& lines);
  void note_coordinator(const NodeSnapshot& node, Lines& lines);
  void note_checkpoint(const NodeSnapshot& node, Clock::time_point now, Lines& lines);
  void note_recovery(const NodeSnapshot& node, const std::string& waits, Clock::time_point now,
                     Lines& lines);
  void note_partitions(const NodeSnapshot& node, Lines& lines);
  /// Returns the name in the configuration file, or else the address.
  std::string name_at(const dataplane::Endpoint& address) const;

  const ClusterConfig& cluster_;

  // These have the values that the log has last been brought up to.
  std::set<std::string> faults_;
  std::uint64_t elections_won_ = 0;
  bool coordinates_ = false;
  consensus::NodeId coordinator_ = consensus::kNoNode;
  std::uint64_t checkpoint_instance_ = 0;
  consensus::PartitionMask partitions_{};

  Clock::time_point next_disk_line_at_;  // about an acceptor's log, or a replica's checkpoint
  Clock::time_point next_recovery_line_at_;
};

}  // namespace annulus::tools
