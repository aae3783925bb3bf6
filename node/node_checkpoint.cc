#include "node/node_checkpoint.h"

#include <filesystem>

#include "node/partitions.h"
#include "node/recorded_settings.h"
#include "recovery/directory.h"
#include "recovery/uring_disk.h"
#include "recovery/watched_disk.h"

namespace annulus::tools {

std::string checkpoint_path(const NodeConfig& node) { return node.directory + "/replica.state"; }

bool checkpoint_is_unused(const NodeConfig& node) {
  std::error_code failure;
  if (!std::filesystem::exists(checkpoint_path(node), failure)) return !failure;
  const auto disk = recovery::UringDisk::open_to_read(checkpoint_path(node));
  if (!disk) return false;
  for (std::uint32_t copy = 0; copy < 2; ++copy) {
    recovery::CheckpointHead head;
    const auto found = recovery::read_head(**disk, copy, head);
    if (!found || *found != recovery::HeadState::kUnused) return false;
  }
  return true;
}

Result<std::unique_ptr<recovery::CheckpointFile>> open_node_checkpoint(
    const ClusterConfig& cluster, const NodeConfig& node,
    const recovery::CheckpointOptions& options, statemachine::StateParts state,
    const RecordedSettings& settings) {
  using recovery::CheckpointFile;
  if (cluster.durability != Durability::kDisk || node.directory.empty()) {
    return std::unique_ptr<CheckpointFile>();
  }
  if (Status made = recovery::make_directory(node.directory); !made) return made.error();
  const auto health = std::make_shared<recovery::StorageHealth>();
  const auto open_state = [path = checkpoint_path(node),
                           most = CheckpointFile::disk_bytes(options)] {
    return recovery::UringDisk::open_growing(path, recovery::kSegmentsAt * recovery::kBlockBytes,
                                             most);
  };
  auto disk = recovery::open_watched({.open = settings.restore_with(open_state), .health = health});
  if (!disk) return disk.error();
  if (Status named = recovery::sync_directory(node.directory); !named) return named.error();
  recovery::CheckpointOptions of_cluster = options;
  of_cluster.partitions = cluster.partitions;
  auto file = CheckpointFile::open(std::move(disk).value(), {state_id(cluster), node.id},
                                   of_cluster, state);
  if (file && file.value()->held_version() > recovery::kImportedVersionLast) {
    // Earlier releases kept this file, and none of them can use the directory any more.
    std::error_code ignored;
    std::filesystem::remove(node.directory + "/replica.order", ignored);
  }
  return file;
}

}  // namespace annulus::tools
