// One node's life in its process, from its start until it is stopped, is removed from the cluster
// or fails. The other nodes of the process are not affected by any of these.
#pragma once

#include <chrono>
#include <future>
#include <memory>
#include <optional>

#include "node/server/bootstrap_start.h"
#include "node/server/combination_keeper.h"
#include "node/server/node_start.h"
#include "node/server/readiness.h"
#include "node/server/status_reporter.h"
#include "node/server/telemetry/request_guard.h"
#include "node/server/telemetry/telemetry.h"

namespace annulus::tools {

/// What the nodes of a process share. It outlives them.
struct SharedByNodes {
  Cores& cores;
  dataplane::Registry& registry;
  TelemetryServer& telemetry;
  RequestGuard& guard;
};

/// Main thread only.
class NodeRunner {
 public:
  enum class Phase : std::uint8_t {
    kStarting,  // start_node() runs on another thread
    kFounding,  // an empty acceptor reports its status, but waits for its FoundingCheck
    kServing,
    kLeaving,   // an acceptor that was removed stays until the others have learned of that
    kStopping,  // see Node::begin_stop(); a replica stays while its state is fetched
    kEnded,     // its stages are not polled any more; see outcome()
  };

  /// Begins to start the node.
  NodeRunner(std::unique_ptr<NodeContext> context, const SharedByNodes& shared);
  NodeRunner(const NodeRunner&) = delete;
  NodeRunner& operator=(const NodeRunner&) = delete;
  /// Only once the node has ended.
  ~NodeRunner();

  /// Does what is due. Never waits.
  void step();
  /// When step() should be called next, at the latest.
  std::chrono::milliseconds next_step_in() const;
  /// Asks the node to end, which may take further steps.
  void stop();

  /// Whether it is a proxy to which the Sentinels send the clients.
  bool is_master() const { return phase_ == Phase::kServing && node_->is_master(); }
  /// Tells an acceptor whether its server has that proxy, which draws the coordinator to it.
  void set_beside_master(bool is_beside_master);

  Phase phase() const { return phase_; }
  const std::string& name() const { return name_; }
  NodeKind kind() const { return kind_; }
  /// Returns null while the node starts, and after it has ended.
  const StatusReporter* status() const { return status_ ? &*status_ : nullptr; }
  /// Whether it runs, and has begun to do its part.
  bool ready() const { return readiness_ && readiness_->ready(); }
  /// Whether a service manager need not wait for it any longer.
  bool started() const;
  /// Once the node has ended, this says why it failed, if it did.
  const Status& outcome() const { return outcome_; }
  /// Whether it failed without having served or waited to be admitted. The command line or the
  /// configuration is the usual cause.
  bool failed_to_start() const { return failed_to_start_ && !outcome_; }
  /// Whether it failed because it was started although it had been removed from the cluster.
  bool removed_before_start() const { return removed_before_start_; }

 private:
  using Clock = std::chrono::steady_clock;

  void begin_start();
  void finish_start();
  Status open_telemetry();
  void check_founding();
  void serve();
  void watch();
  void on_removed();
  void leave();
  void finish_draining();
  void finish_giving();
  void close_node();
  void end(Status outcome);

  const SharedByNodes shared_;
  const std::string name_;
  const NodeKind kind_;
  std::unique_ptr<NodeContext> context_;
  std::future<Result<std::unique_ptr<Node>>> start_;
  std::unique_ptr<Node> node_;
  std::unique_ptr<BootstrapStart> founding_;
  ServiceRecords combinations_;
  std::optional<CombinationKeeper> combination_keeper_;
  std::optional<StatusReporter> status_;
  std::optional<Readiness> readiness_;
  Phase phase_ = Phase::kStarting;
  Clock::time_point phase_began_;
  Status outcome_;
  consensus::Standing standing_ = consensus::Standing::kMember;  // as it was printed last
  bool failed_to_start_ = false;
  bool admitted_ = false;  // as an acceptor, since this start
  bool removed_before_start_ = false;
  bool told_in_vain_ = false;
  bool told_giving_ = false;
  bool told_imaging_ = false;
  std::uint64_t drain_progress_ = 0;
  Clock::time_point drain_progressed_at_;
};

}  // namespace annulus::tools
