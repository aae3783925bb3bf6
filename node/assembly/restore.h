// Creates a new cluster from a backup: it prepares the directories of nodes on disk, and gives
// nodes in memory what they start with. The new cluster's id contains a hash of the backup. Nodes
// ignore frames and files with another id, so all members begin with the same state.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "node/assembly/node.h"
#include "recovery/backup/backup.h"
#include "recovery/loader/restored_state.h"

namespace annulus::tools {

/// An id for a cluster that is restored from this backup. It is another one with each call.
std::uint64_t new_restored_id(const recovery::Manifest& manifest);
/// Whether the id is one for a restored cluster, of whichever backup.
bool is_restored_id(std::uint64_t id);

/// Whether it is the backup of a cluster whose state is not divided in any way.
bool has_one_partition(const recovery::Manifest& manifest);

/// A sentence for each setting of the backup that the cluster does not have.
std::vector<std::string> mistakes_in_settings(const ClusterConfig& cluster,
                                              const recovery::Manifest& manifest);
/// Fails with a line for each thing that has to change in the configuration.
Status expect_restorable(const Config& config, const recovery::Manifest& manifest);

/// The first members of the restored cluster, with the instance and the versions of the backup.
/// Fails if this program does not support those versions.
Result<consensus::Configuration> first_configuration(const ClusterConfig& cluster,
                                                     const recovery::Backup& backup);

/// Fails unless the node's directory is absent, or has only what an interrupted restore has left.
Status expect_empty_directory(const NodeConfig& node);
/// Writes the files of acceptors and replicas, whose directories are empty. They get their names
/// only when all are complete. The bytes reported to `progress` add up to
/// GroupRoot::extent_bytes() for each replica.
Status restore_directories(const ClusterConfig& cluster, std::span<const NodeConfig> nodes,
                           const recovery::Backup& backup,
                           const recovery::BackupProgress& progress);

/// Verifies the backup in NodeSetup::restore, and reads the replica's state from it. The result is
/// null if there is no such backup.
Result<std::unique_ptr<recovery::RestoredState>> read_restored_state(
    const NodeSetup& setup, const statemachine::UnitTable& units);

/// The units of the cluster's services. `services` are made for it, and have to outlive it.
statemachine::UnitTable unit_table_of(const Services& services);

}  // namespace annulus::tools
