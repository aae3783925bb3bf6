// The file in which a replica of a disk cluster keeps its newest state.
#pragma once

#include <memory>
#include <string>

#include "node/config.h"
#include "recovery/store/checkpoint.h"
#include "recovery/store/checkpoint_file.h"

namespace annulus::tools {

class RecordedSettings;

/// "DIRECTORY/replica.state".
std::string checkpoint_path(const NodeConfig& node);

/// True if the replica has never written a checkpoint into its directory.
bool checkpoint_is_unused(const NodeConfig& node);

/// Loads the replica's newest intact checkpoint into `state`. Returns null if it has no disk.
Result<std::unique_ptr<recovery::CheckpointFile>> open_node_checkpoint(
    const ClusterConfig& cluster, const NodeConfig& node,
    const recovery::CheckpointOptions& options, statemachine::StateParts state,
    const RecordedSettings& settings);

}  // namespace annulus::tools
