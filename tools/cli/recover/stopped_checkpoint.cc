#include "tools/cli/recover/stopped_checkpoint.h"

#include <array>
#include <nlohmann/json.hpp>

#include "recovery/import/old_format.h"
#include "recovery/store/catalog.h"
#include "recovery/store/store_disk.h"
#include "recovery/uring_disk.h"
#include "statemachine/storage/engine_state.h"
#include "tools/cli/inspect/inspect_checkpoint.h"

namespace annulus::tools {
namespace {

using HeadBytes = std::array<std::byte, recovery::kBlockBytes>;

recovery::RootHead& root_head(HeadBytes& block) {
  return *reinterpret_cast<recovery::RootHead*>(block.data());
}

Result<std::vector<std::byte>> read_saved_directory(recovery::Disk& disk,
                                                    const recovery::RootHead& head) {
  const recovery::Io index = read_now(disk, head.index);
  const auto parts = index.content(head.index);
  if (!parts) return parts.error();
  std::vector<std::byte> directory;
  for (const recovery::Extent& part : recovery::items_of<recovery::Extent>(*parts)) {
    if (part.kind != recovery::ExtentKind::kDirectory) continue;
    const recovery::Io io = read_now(disk, part);
    const auto bytes = io.content(part);
    if (!bytes) return bytes.error();
    directory.insert(directory.end(), bytes->begin(), bytes->end());
  }
  return directory;
}

}  // namespace

Result<StoppedCheckpoint> StoppedCheckpoint::open(const std::string& path) {
  auto disk = recovery::UringDisk::open(path, 0);
  if (!disk) return disk.error();
  StoppedCheckpoint file;
  file.disk_ = std::move(disk).value();
  const auto found = inspect_checkpoint(path);
  if (!found || !(*found)["usable"].get<bool>()) return file;
  const nlohmann::json& copies = (*found)["checkpoints"];
  const nlohmann::json& newest = copies[0]["state"] == "whole" ? copies[0] : copies[1];
  for (std::uint32_t copy = 0; copy < 2; ++copy) {
    HeadBytes block{};
    const auto state = recovery::read_head(*file.disk_, copy, block);
    if (!state) return state.error();
    const recovery::RootHead& head = root_head(block);
    if (*state != recovery::HeadState::kValid) continue;
    if (head.prefix.revision != newest["revision"].get<std::uint64_t>()) continue;
    file.state_id_ = head.prefix.cluster;
    file.intact_ = {consensus::NodeId{head.prefix.node.get()},
                    consensus::Instance{head.prefix.instance.get()}};
    if (head.prefix.version <= recovery::kImportedVersionLast) {
      file.intact_->last_instance =
          recovery::last_instance(*reinterpret_cast<const recovery::CheckpointHead*>(block.data()));
      continue;
    }
    const auto saved = read_saved_directory(*file.disk_, head);
    if (!saved) return Error{path + ": " + saved.error().message};
    file.intact_->partitions = statemachine::EngineState::partitions_in(*saved);
    file.intact_->versions = statemachine::EngineState::versions_in(*saved);
    file.intact_->mark = {consensus::Instance{head.mark_below.get()},
                          consensus::OrderHash{head.mark_hash.get()}};
  }
  return file;
}

Status StoppedCheckpoint::hand_over(std::uint64_t state_id, consensus::FoundingId founding) {
  for (std::uint32_t copy = 0; copy < 2; ++copy) {
    HeadBytes block{};
    const auto state = recovery::read_head(*disk_, copy, block);
    if (!state) return state.error();
    if (*state != recovery::HeadState::kValid) continue;
    recovery::RootHead& head = root_head(block);
    head.prefix.cluster = state_id;
    if (head.prefix.version > recovery::kImportedVersionLast) {
      head.mark_below = head.prefix.instance + 1;
      head.mark_hash = raw(consensus::kNoOrderHash);
      head.founding = raw(founding);
    }
    head.prefix.checksum = recovery::checksum_of(block);
    Status written = disk_->write(recovery::kHeadAt[copy] * recovery::kBlockBytes, block);
    if (!written) return written;
  }
  return {};
}

}  // namespace annulus::tools
