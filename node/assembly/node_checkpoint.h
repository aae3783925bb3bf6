// The file in which a replica of a disk cluster keeps its newest state.
#pragma once

#include <optional>
#include <string>

#include "node/config.h"
#include "recovery/store/state_file.h"

namespace annulus::tools {

class RecordedSettings;

/// "DIRECTORY/replica.state".
std::string checkpoint_path(const NodeConfig& node);

/// True if the replica has never written a checkpoint into its directory.
bool checkpoint_is_unused(const NodeConfig& node);

/// The founding whose data the replica's checkpoint holds. It is kNoFounding if there is none, or
/// if it is unreadable or of another cluster, or if it is only the backup of instance `restored`.
consensus::FoundingId checkpointed_founding(const ClusterConfig& cluster, const NodeConfig& node,
                                            consensus::Instance restored = {});

/// Creates the file if it does not exist.
Result<std::unique_ptr<recovery::Disk>> open_growing_checkpoint(const std::string& path);

/// Opens it as recovery::open_state_file() does, on `disk` unless that is null. Returns nothing if
/// the replica has no disk.
Result<std::optional<recovery::OpenedFile>> open_node_checkpoint(
    const ClusterConfig& cluster, const NodeConfig& node, const recovery::StoreOptions& options,
    statemachine::Engine& engine, const RecordedSettings& settings,
    std::unique_ptr<recovery::Disk> disk);

}  // namespace annulus::tools
