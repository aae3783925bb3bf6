// Keeps a running node's published status up to date. NodeRunner owns it. Each renewal takes a
// NodeSnapshot, derives the status from it with pure functions (reporter/own_status.h and
// health/node_waits.h), and prints the lines that StatusLog asks for. The watches in reporter/ keep
// what has to be remembered from one snapshot to the next.
#pragma once

#include <chrono>
#include <optional>
#include <string>

#include "consensus/wire/version_handshake.h"
#include "dataplane/counters.h"
#include "node/assembly/node.h"
#include "node/config.h"
#include "node/config/secret_file.h"
#include "node/server/node_peers.h"
#include "node/server/reporter/change_watch.h"
#include "node/server/reporter/checkpoint_watch.h"
#include "node/server/reporter/log_watch.h"
#include "node/server/reporter/rate_meter.h"
#include "node/server/reporter/recovery_watch.h"
#include "node/server/reporter/status_log.h"
#include "node/server/status/node_snapshot.h"

namespace annulus::tools {

/// One thread uses it. The arguments of its constructor outlive it.
class StatusReporter {
 public:
  /// `runs` has added its counters to the registry. The reporter adds gauges of its own, which the
  /// owner must remove before it destroys the reporter.
  StatusReporter(const Config& config, const NodeConfig& node, Node& runs,
                 dataplane::Registry& registry, const Peers& peers,
                 consensus::VersionHandshake& handshake);
  StatusReporter(const StatusReporter&) = delete;
  StatusReporter& operator=(const StatusReporter&) = delete;

  /// Derives the status anew and gives it to the handshake, unless it is less than 20 ms old.
  void renew();

  /// Returns the node_waits() of the last renewal, which is "" while commands are executed.
  const std::string& waits() const { return waits_; }
  /// Whether the node does its part. An acceptor does as soon as it votes, whoever else is there.
  bool serves() const;
  const Peers& peers() const { return peers_; }
  /// Returns the present members, if the node is an acceptor and one of them.
  std::optional<consensus::Configuration> members() const;
  /// Whether the node is a replica that holds only a part of the state.
  bool has_other_groups() const;
  /// Whether another replica is fetching its state from this one.
  bool gives_state() const;

  /// Returns the NodeStatus as JSON.
  const std::string& text() const { return text_; }

 private:
  using Clock = std::chrono::steady_clock;

  void add_gauges(dataplane::Registry& registry);
  NodeSnapshot take_snapshot(Clock::time_point now);

  const Config& config_;
  const NodeConfig& node_;
  Node& runs_;
  const dataplane::Registry& registry_;
  const Peers& peers_;
  consensus::VersionHandshake& handshake_;
  WatchedSecret secret_;  // Only a standby reports its keys.

  LogWatch log_watch_;
  RecoveryWatch recovery_watch_;
  CheckpointWatch checkpoint_watch_;
  ChangeWatch chunks_sent_;
  RateMeter commands_executed_;
  StatusLog status_log_;

  // These are the results of the last renewal.
  NodeFigures figures_;
  std::string waits_;
  std::string text_;
  dataplane::Counter promotable_;  // the partitions with which a standby could be promoted
  Clock::time_point renew_at_;
};

}  // namespace annulus::tools
