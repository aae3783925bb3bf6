// The directories that are left of a cluster that has lost its majority, and their conversion into
// a cluster with another id. Nodes and clients ignore frames of other clusters, so the new id is
// what keeps lost members away for good. `annulus cluster recover` owns it.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "node/config.h"
#include "tools/cli/recover/recovery_plan.h"
#include "tools/cli/recover/stopped_checkpoint.h"
#include "tools/cli/recover/stopped_log.h"

namespace annulus::tools {

class Survivors {
 public:
  /// Locks and reads the files of these nodes, and changes nothing. The first acceptor among them
  /// is to continue the cluster. `cluster` and the nodes outlive the result.
  static Result<Survivors> open(const ClusterConfig& cluster,
                                const std::vector<const NodeConfig*>& nodes);

  /// It depends on the survivors, so that two recoveries of one cluster never get the same id.
  std::uint64_t new_cluster_id() const { return new_cluster_id_; }
  const NodeConfig& acceptor() const { return *acceptors_.front(); }

  Result<RecoveryPlan> plan() const;
  /// Says what the plan keeps and what may be lost, in lines for the operator.
  std::string describe(const RecoveryPlan& plan) const;
  /// Its last step replaces the acceptor's log. Until then it may be interrupted, and open() and
  /// plan() come to the same result again.
  Status carry_out(const RecoveryPlan& plan);

 private:
  struct Replica {
    const NodeConfig* node = nullptr;
    StoppedCheckpoint file;
  };

  explicit Survivors(const ClusterConfig& cluster) : cluster_(&cluster) {}
  Status open_logs(const std::vector<const NodeConfig*>& nodes);
  Status open_checkpoint(const NodeConfig& node);
  Status expect_one_founding() const;
  Status expect_one_history();
  Result<bool> contradict(consensus::OrderMark from, consensus::OrderMark to);
  Status convert(const RecoveryPlan& plan, const std::string& draft);
  std::uint64_t new_state_id() const;
  Status write_log(const RecoveryPlan& plan, const std::string& path);

  const ClusterConfig* cluster_;
  std::vector<const NodeConfig*> acceptors_;
  std::vector<StoppedLog> files_;  // by acceptor
  std::optional<SurvivingLogs> logs_;
  std::vector<Replica> replicas_;  // those with an intact checkpoint
  std::string notes_;              // on the other replicas
  std::uint64_t new_cluster_id_ = 0;
};

/// Where a recovery leaves the acceptor's log of the cluster with the id `former`.
std::string former_log_path(const NodeConfig& acceptor, std::uint64_t former);

}  // namespace annulus::tools
