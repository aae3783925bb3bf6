// Decides what a cluster continues with after a majority of its acceptors has been lost: which
// part of the order, from which checkpoints, and with which members. The result is an unbroken
// prefix of what the survivors hold. Pure; `annulus cluster recover` calls it.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "consensus/acceptor/log.h"
#include "consensus/ring.h"
#include "dataplane/result.h"

namespace annulus::tools {

struct SurvivingLog {
  consensus::NodeId table{};  // the acceptor's id in the file
  consensus::RecoveredAcceptor known;
};

/// An intact checkpoint.
struct SurvivingCheckpoint {
  consensus::NodeId member{};
  consensus::Instance instance{};  // It is the state after this one.
  consensus::PartitionMask partitions = consensus::kAllPartitions;
  /// Without a hash, it cannot be compared with the logs, and is taken to agree with them.
  consensus::OrderMark mark = {};
  consensus::Versions versions = {};
  /// Earlier releases wrote parts of the state as of later instances, up to this one.
  consensus::Instance last_instance{};
};

enum class CheckpointUse : std::uint8_t {
  kKept,
  kNoMember,         // The surviving logs do not list its replica.
  kOtherPartitions,  // It lacks partitions that its replica is to hold.
  kAhead,            // Other partitions cannot get as far.
  kOtherHistory,     // It has executed other values than the logs hold as undecided.
  kIncomplete,       // It needs values that the logs do not hold as decided.
};

struct RecoveryPlan {
  /// The newest members that the logs know of, which the recovered cluster keeps but for their
  /// acceptors.
  consensus::Configuration members;
  /// The new log holds the instances from `first` to before `end`, and new ones follow.
  consensus::Instance first{};
  consensus::Instance end{};
  /// From here on, the lost majority may have decided other values than those that are kept.
  consensus::Instance certain_below{};
  std::vector<CheckpointUse> checkpoints;
};

class SurvivingLogs {
 public:
  /// There is at least one.
  explicit SurvivingLogs(std::vector<SurvivingLog> logs);

  const std::vector<SurvivingLog>& all() const { return logs_; }
  /// Some log knows that the instances before this one are decided.
  consensus::Instance decided_below() const { return decided_below_; }
  /// The first instance from decided_below() on that no log has a value for.
  consensus::Instance end() const { return end_of_run(decided_below_); }
  /// The index of the log whose value counts: the decided one, or else that of the highest ballot.
  std::optional<std::size_t> source_of(consensus::Instance instance) const;
  /// How many values the logs hold from `instance` on, which is at least decided_below().
  std::uint64_t count_from(consensus::Instance instance) const;

  /// `initial_members` are the members if no log knows of a change. Fails if the logs are a
  /// majority of the acceptors, or if some partition cannot be brought to the end of the logs.
  Result<RecoveryPlan> plan(const consensus::Configuration& initial_members,
                            std::span<const SurvivingCheckpoint> checkpoints) const;

  /// The members of the recovered cluster, in which `acceptor` is the only one. It is assigned an
  /// id that the former cluster has not used, as far as the logs know.
  consensus::Configuration recovered_members(const RecoveryPlan& plan,
                                             consensus::Member acceptor) const;

 private:
  const consensus::RecoveredAcceptor::Accept* undecided_at(consensus::Instance instance) const;
  consensus::Instance end_of_run(consensus::Instance from) const;
  consensus::Configuration stored_members(const consensus::Configuration& initial_members) const;
  consensus::Configuration with_accepted_changes(consensus::Configuration members) const;
  int count_members(const consensus::Configuration& members) const;
  bool agrees_with(const SurvivingCheckpoint& checkpoint) const;
  CheckpointUse judge(const SurvivingCheckpoint& checkpoint,
                      const consensus::Configuration& members) const;

  std::vector<SurvivingLog> logs_;
  consensus::Instance decided_below_ = consensus::kFirstInstance;
};

}  // namespace annulus::tools
