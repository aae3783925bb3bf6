// Writes one group's state from a backup into an empty store, as the first root of a replica of a
// new cluster. The call blocks.
#pragma once

#include "recovery/backup/backup.h"
#include "recovery/store/store_disk.h"

namespace annulus::recovery {

/// The units and the directory of the root, for a new cluster. Fails if they do not fit `units`.
Result<Catalog> catalog_without_extents(const Backup& backup, const GroupRoot& root,
                                        const statemachine::UnitTable& units);

/// Returns the catalog of the root, which is durable then. Fails if the backup is damaged or does
/// not fit the services, or if a write fails. The bytes reported to `progress` add up to
/// GroupRoot::extent_bytes().
Result<Catalog> write_restored_store(const Backup& backup, const GroupRoot& root,
                                     const statemachine::UnitTable& units,
                                     const CheckpointIdentity& identity, StoreDisk& disk,
                                     const BackupProgress& progress);

}  // namespace annulus::recovery
