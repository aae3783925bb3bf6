// Connects the checkpoints of a replica to its network stage.
#pragma once

#include "consensus/replica_recovery.h"
#include "recovery/store/checkpoint.h"

namespace annulus::recovery {

/// For LearnerNode::Rings. `checkpoints` outlives the node, and the engine has what it holds; null
/// without a disk.
consensus::ReplicaRecovery::Maker recovery_roles(CheckpointStore* checkpoints);

}  // namespace annulus::recovery
