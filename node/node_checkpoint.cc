#include "node/node_checkpoint.h"

#include <filesystem>

#include "node/partitions.h"
#include "node/recorded_settings.h"
#include "recovery/directory.h"
#include "recovery/order_file.h"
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

Result<NodeCheckpoint> open_node_checkpoint(const ClusterConfig& cluster, const NodeConfig& node,
                                            const recovery::CheckpointOptions& options,
                                            statemachine::StateSink& state,
                                            const RecordedSettings& settings) {
  using recovery::CheckpointFile;
  if (cluster.durability != Durability::kDisk || node.directory.empty()) {
    return NodeCheckpoint{};
  }
  if (Status made = recovery::make_directory(node.directory); !made) return made.error();
  const auto health = std::make_shared<recovery::StorageHealth>();
  const auto growing = [](const std::string& path, std::uint64_t least, std::uint64_t most) {
    return [=] { return recovery::UringDisk::open_growing(path, least, most); };
  };
  const auto open_state =
      growing(checkpoint_path(node), recovery::kSegmentsAt * recovery::kBlockBytes,
              CheckpointFile::disk_bytes(options));
  auto disk = recovery::open_watched({.open = settings.restore_with(open_state), .health = health});
  if (!disk) return disk.error();
  if (Status named = recovery::sync_directory(node.directory); !named) return named.error();
  auto file =
      CheckpointFile::open(std::move(disk).value(), {state_id(cluster), node.id}, options, state);
  if (!file) return file.error();
  auto rest = file.value()->rest();
  if (!rest) return rest.error();
  using recovery::OrderFile;
  auto order_disk = recovery::open_watched(
      {.open = growing(node.directory + "/replica.order", OrderFile::kBytes, OrderFile::kBytes),
       .health = health});
  if (!order_disk) return order_disk.error();
  auto order = OrderFile::open(std::move(order_disk).value(), {state_id(cluster), node.id},
                               file.value()->held_board());
  if (!order) return order.error();
  return NodeCheckpoint{std::move(file).value(), std::move(rest).value(), std::move(order).value()};
}

}  // namespace annulus::tools
