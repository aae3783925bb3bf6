// Decides which part of a backup each replica of a restored cluster begins with. A replica takes
// the state of one group, or the joined states of all groups. A restore calls it on every machine,
// so the choice depends only on the backup and on the list of replicas.
#pragma once

#include <span>

#include "node/config.h"
#include "recovery/backup/backup.h"

namespace annulus::tools {

/// The file of a cluster with slices names no groups. Those of the backup are kept if the file has
/// at least this many replicas for each, and are joined otherwise.
constexpr std::uint32_t kRestoredGroupReplicasMin = 2;

/// Returns one group of the backup or all of them. It returns none if the replica's partitions
/// cross a border, but are not all partitions.
std::span<const recovery::BackupGroup> groups_for(const ClusterConfig& cluster,
                                                  const NodeConfig& replica,
                                                  const recovery::Manifest& manifest);
consensus::PartitionMask partitions_of(std::span<const recovery::BackupGroup> groups);

/// Returns the state of groups_for(), which must not be empty. It fails if several groups cannot be
/// joined, or do not fit the replica's memory.
Result<recovery::GroupRoot> root_for(const ClusterConfig& cluster, const NodeConfig& replica,
                                     const recovery::Backup& backup);

/// Fails if the backup holds only one group of a split cluster. That is what the program of an
/// earlier release saves.
Status expect_all_groups(const recovery::Backup& backup);

}  // namespace annulus::tools
