#include "node/assembly/node_checkpoint.h"

#include <array>
#include <filesystem>

#include "node/assembly/recorded_settings.h"
#include "node/config/partitions.h"
#include "recovery/directory.h"
#include "recovery/private_files.h"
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
    std::array<std::byte, recovery::kBlockBytes> block{};
    const auto found = recovery::read_head(**disk, copy, block);
    if (!found || *found != recovery::HeadState::kUnused) return false;
  }
  return true;
}

consensus::FoundingId checkpointed_founding(const ClusterConfig& cluster, const NodeConfig& node,
                                            consensus::Instance restored) {
  consensus::FoundingId founding = consensus::kNoFounding;
  const auto disk = recovery::UringDisk::open_to_read(checkpoint_path(node));
  for (std::uint32_t copy = 0; disk && copy < 2; ++copy) {
    std::array<std::byte, recovery::kBlockBytes> block{};
    const auto found = recovery::read_head(**disk, copy, block);
    const auto& head = *reinterpret_cast<const recovery::RootHead*>(block.data());
    if (!found || *found != recovery::HeadState::kValid) continue;
    if (head.prefix.cluster != state_id(cluster)) continue;
    if (head.prefix.version == recovery::kCheckpointVersion && head.founding != 0) {
      return consensus::FoundingId{head.founding.get()};
    }
    if (head.prefix.instance > raw(restored)) founding = consensus::kUnnamedFounding;
  }
  return founding;
}

Result<std::unique_ptr<recovery::Disk>> open_growing_checkpoint(const std::string& path) {
  // The file takes space only as far as it is written, so its file system is the real limit.
  constexpr std::uint64_t kFileBytesMax = std::uint64_t{1} << 50U;
  return recovery::UringDisk::open_growing(path, recovery::kSegmentsAt * recovery::kBlockBytes,
                                           kFileBytesMax);
}

Result<std::optional<recovery::OpenedFile>> open_node_checkpoint(
    const ClusterConfig& cluster, const NodeConfig& node, const recovery::StoreOptions& options,
    statemachine::Engine& engine, const RecordedSettings& settings,
    std::unique_ptr<recovery::Disk> disk) {
  const bool has_directory = cluster.durability == Durability::kDisk && !node.directory.empty();
  if (has_directory) {
    if (Status made = recovery::make_private_directory(node.directory); !made) return made.error();
    recovery::close_to_others(checkpoint_path(node));
    const auto health = std::make_shared<recovery::StorageHealth>();
    const auto open_state = [path = checkpoint_path(node)] {
      return open_growing_checkpoint(path);
    };
    auto watched =
        recovery::open_watched({.open = settings.restore_with(open_state), .health = health});
    if (!watched) return watched.error();
    if (Status named = recovery::sync_directory(node.directory); !named) return named.error();
    disk = std::move(watched).value();
  }
  if (disk == nullptr) return std::optional<recovery::OpenedFile>();
  auto file =
      recovery::open_state_file(std::move(disk), {state_id(cluster), node.id}, options, engine);
  if (!file) return file.error();
  if (has_directory && file->root.head.prefix.version == recovery::kCheckpointVersion) {
    // Earlier releases kept this file, and none of them can use the directory any more.
    std::error_code ignored;
    std::filesystem::remove(node.directory + "/replica.order", ignored);
  }
  return std::optional(std::move(file).value());
}

}  // namespace annulus::tools
