// The roles of recovery on a replica's network stage, put together.
#pragma once

#include "consensus/replica_recovery.h"
#include "recovery/store/checkpoint.h"

namespace annulus::recovery {

/// For LearnerNode::Rings. `checkpoints` outlives the node, and the worker has what it holds; null
/// without a disk.
consensus::ReplicaRecovery::Maker recovery_roles(CheckpointStore* checkpoints);

}  // namespace annulus::recovery
