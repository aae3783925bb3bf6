// Has replicas take partitions over, by the steps of consensus/membership/partitions.h, for
// `cluster move`, `split` and `merge`. It stores nothing, so a repeated move continues from where
// the cluster is.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "node/server/status/cluster_report.h"
#include "tools/cli/cluster/member_changes.h"

namespace annulus::tools {

class PartitionMove {
 public:
  /// `config` outlives it. `takers` are one or more different replicas of the file.
  PartitionMove(const Config& config, consensus::PartitionMask moved,
                std::vector<NodeConfig> takers, const Patience& patience);

  void hide_progress() { shows_progress_ = false; }
  /// Returns the exit status, and has printed what is wrong.
  int run();

  /// These two describe the cluster at the last step.
  const MemberList& members() const { return members_; }
  const ClusterReport& report() const { return report_; }

 private:
  bool takes(const std::string& address) const;
  Status expect_possible(consensus::PartitionMask group) const;
  std::optional<int> step();
  std::optional<int> merge_step(consensus::PartitionMask group);
  std::optional<int> wait_for_other_move();
  bool another_moves(consensus::PartitionMask group) const;
  std::string awaited(consensus::PartitionMask partitions) const;
  std::optional<int> admit(const NodeConfig& taker, consensus::PartitionMask group);
  std::optional<int> ask(consensus::Change change);
  std::optional<int> tell(const std::string& text);

  const Config& config_;
  const Patience patience_;
  const consensus::PartitionMask moved_;
  std::vector<NodeConfig> takers_;
  bool shows_progress_ = true;
  bool is_merge_ = false;
  std::uint64_t operation_ = new_operation();  // All attempts to begin the move use this id.
  MemberList members_;
  ClusterReport report_;
  std::string told_;  // the latest line of progress
};

/// Waits while the standbys fetch the state of a merged group, and warns if the time is up first.
void await_merged_standbys(const Config& config, double seconds);

}  // namespace annulus::tools
