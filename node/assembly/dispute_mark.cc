#include "node/assembly/dispute_mark.h"

#include <filesystem>

#include "node/assembly/recorded_settings.h"
#include "recovery/directory.h"

namespace annulus::tools {

DisputeMark::DisputeMark(const ClusterConfig& cluster, const NodeConfig& node)
    : directory_(cluster.durability == Durability::kDisk ? node.directory : "") {
  std::error_code failure;
  is_set_ = !directory_.empty() && std::filesystem::exists(path(), failure);
}

void DisputeMark::set(bool is_disputed) {
  if (directory_.empty() || is_disputed == is_set_) return;
  std::error_code failure;
  if (!is_disputed) {
    std::filesystem::remove(path(), failure);
  } else if (!write_durably(path(), "The state of this replica differs from another one's.\n")) {
    return;
  }
  if (!failure && recovery::sync_directory(directory_)) is_set_ = is_disputed;
}

}  // namespace annulus::tools
