// The files in which a replica of a disk cluster keeps its newest state, and the order since.
#pragma once

#include <memory>
#include <string>

#include "node/config.h"
#include "recovery/store/checkpoint.h"
#include "recovery/store/checkpoint_file.h"
#include "statemachine/order_log.h"

namespace annulus::tools {

class RecordedSettings;

/// "DIRECTORY/replica.state".
std::string checkpoint_path(const NodeConfig& node);

/// True if the replica has never written a checkpoint into its directory.
bool checkpoint_is_unused(const NodeConfig& node);

struct NodeCheckpoint {
  std::unique_ptr<recovery::CheckpointStore> store;  // null without a directory
  /// What was left on disk, to be read back later; null: `state` has all of it.
  std::unique_ptr<statemachine::StoredSegments> rest;
  std::unique_ptr<statemachine::OrderLog> order;  // null where the store is
};

/// What the file of a replica holds, `state` has then, but for the rest.
Result<NodeCheckpoint> open_node_checkpoint(const ClusterConfig& cluster, const NodeConfig& node,
                                            const recovery::CheckpointOptions& options,
                                            statemachine::StateSink& state,
                                            const RecordedSettings& settings);

}  // namespace annulus::tools
