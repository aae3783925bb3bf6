// Derives a node's status from its counters, publishes it, and logs what has changed. NodeRunner
// owns it.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "consensus/wire/version_handshake.h"
#include "dataplane/counters.h"
#include "node/assembly/node.h"
#include "node/config.h"
#include "node/server/health/slow_disk_watch.h"
#include "node/server/node_peers.h"
#include "node/server/reporter/load_estimate.h"
#include "node/server/reporter/rate_meter.h"
#include "node/server/reporter/replay_watch.h"
#include "node/server/status/node_status.h"

namespace annulus::tools {

/// Which release this program is, as its nodes say it: "0.2.0, commit 0123456". At start.
void name_release(const std::string& release);

/// The status of a node that has no place among the members yet.
std::string candidate_status(const NodeConfig& node, const std::string& waits);
/// Returns the status of a replica that waits to be admitted, which says how much state it can
/// hold.
std::string joining_replica_status(const ClusterConfig& cluster, const NodeConfig& node);

/// One thread. All that it is made of outlives it.
class StatusReporter {
 public:
  /// Adds gauges of its own to the registry.
  StatusReporter(const Config& config, const NodeConfig& node, Node& runs,
                 dataplane::Registry& registry, const Peers& peers,
                 consensus::VersionHandshake& handshake);
  StatusReporter(const StatusReporter&) = delete;
  StatusReporter& operator=(const StatusReporter&) = delete;

  /// Looks again, at most every 20 ms, and tells the handshake.
  void renew();

  /// "waits for a majority of the acceptors: it hears 1 of 3"; "" while commands are executed.
  const std::string& waits() const { return waits_; }
  /// Whether it does its part. An acceptor does as soon as it votes, whoever else is there.
  bool serves() const;
  const Peers& peers() const { return peers_; }
  /// Returns the present members, if the node is an acceptor and one of them.
  std::optional<consensus::Configuration> members() const;
  /// Whether it is a replica that holds only a part of the state.
  bool has_other_groups() const;
  /// Another replica is fetching its state from this one.
  bool gives_state() const { return given_.within(std::chrono::seconds(2)); }

  /// Returns the NodeStatus as JSON.
  const std::string& text() const { return text_; }

 private:
  using Clock = std::chrono::steady_clock;

  /// When a counter was last seen to move.
  struct Motion {
    std::uint64_t value = 0;
    Clock::time_point at;
    /// Whether it has moved.
    bool note(std::uint64_t now) {
      if (now == value) return false;
      *this = {now, Clock::now()};
      return true;
    }
    bool within(Clock::duration time) const { return Clock::now() - at < time; }
  };

  std::uint64_t figure(const char* stage, const char* name) const;
  void read_figures();
  void follow_faults();
  std::string missing() const;
  std::string acceptor_misses() const;
  std::string replica_misses() const;
  /// It has all of a state from others, and is writing that to its disk, or trying to.
  bool writes_fetched() const;
  bool lacks_state() const;
  bool log_stays_full() const;
  bool disk_hangs() const;
  bool gets_nothing() const;
  void log_missing_state(Clock::time_point now);
  consensus::PartitionMask follow_partitions();
  void describe_acceptor(Clock::time_point now, NodeStatus& told);
  void describe_replica(Clock::time_point now, NodeStatus& told);
  void tell_group_figures(Clock::time_point now, NodeStatus& told);
  void log_coordinator(const consensus::Configuration& members);
  void tell_floor(const consensus::Configuration& members, Clock::time_point now);
  void tell_checkpoint(Clock::time_point now);
  void note_log_writes(Clock::time_point now);
  void note_motions();
  void note_checkpoint();
  std::uint64_t checkpoint_age() const;

  const Config& config_;
  const NodeConfig& node_;
  Node& runs_;
  const dataplane::Registry& registry_;
  const Peers& peers_;
  consensus::VersionHandshake& handshake_;
  std::map<std::pair<std::string, std::string>, std::uint64_t> figures_;  // by stage and name
  std::set<std::string> faults_;  // NodeFault::key() of each that is present
  std::set<std::string> warnings_;
  std::string waits_;
  std::string text_;
  Clock::time_point renew_at_;
  ReplayWatch replay_;
  LoadEstimate load_;
  RateMeter executed_;
  SlowDiskWatch slow_disk_;
  Clock::time_point note_log_writes_at_;
  Motion elections_won_;
  bool coordinates_ = false;
  consensus::NodeId coordinator_ = consensus::kNoNode;  // the last one that was logged
  Motion given_;
  Motion fetched_;
  Motion lacking_;
  Motion log_full_;
  Motion written_;
  Motion failed_;
  bool cannot_write_ = false;  // its last try has failed
  Clock::time_point log_missing_state_at_;
  consensus::PartitionMask partitions_{};
  std::uint64_t checkpoint_ = 0;  // its instance
  std::chrono::system_clock::time_point checkpoint_at_;
  std::uint64_t checkpoint_told_ = 0;
  Clock::time_point tell_disk_at_;  // of that, or of the floor
};

}  // namespace annulus::tools
