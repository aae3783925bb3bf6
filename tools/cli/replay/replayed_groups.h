// The state of a whole cluster during a replay. Each group of replicas has an engine of its own,
// because the results of commands depend on what a group holds. A split copies an engine, and a
// merge loads one into another, as the replicas did.
#pragma once

#include <list>
#include <utility>
#include <vector>

#include "services/kv_service/kv_service.h"
#include "tools/cli/backup/offline_replica.h"
#include "tools/cli/replay/recorded_batch.h"

namespace annulus::tools {

class ReplayedGroups {
 public:
  struct Group {
    Group(const ClusterConfig& cluster, consensus::PartitionMask its_partitions);

    consensus::PartitionMask partitions;
    statemachine::kv::KvService* store = nullptr;  // null if the cluster has none
    OfflineReplica replica;
  };
  class Observer {
   public:
    /// These two enclose the execution of a batch by one group.
    virtual void begin(const RecordedBatch& batch, Group& group) = 0;
    virtual void end() = 0;

   protected:
    ~Observer() = default;
  };

  explicit ReplayedGroups(ClusterConfig cluster) : cluster_(std::move(cluster)) {}

  /// Replaces the state, and shows its progress under the name `activity`.
  Status load(const std::string& backup_directory, const char* activity);
  /// Takes every instance after the backup's in turn. `observer` may be null.
  Status execute(const RecordedBatch& batch, Observer* observer);
  /// Commits the state as a backup. It fills in the groups and the settings of the manifest.
  Status save(recovery::Manifest manifest, recovery::BackupWriter& writer);
  std::vector<statemachine::StateHashes> hashes();
  /// How far the clock of the key-value store, which must exist, is ahead of calendar time.
  std::int64_t clock_offset_ms() const {
    return std::as_const(*groups_.front().store).table().clocks().main().offset;
  }
  const ClusterConfig& cluster() const { return cluster_; }

 private:
  Status prepare_division(const statemachine::DivideState& division);
  Status finish_division(const statemachine::DivideState& division);
  bool read_partitions();

  const ClusterConfig cluster_;
  std::list<Group> groups_;  // by ascending partitions
};

}  // namespace annulus::tools
