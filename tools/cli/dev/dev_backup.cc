#include "tools/cli/dev/dev_backup.h"

#include <algorithm>

#include "node/assembly/restore.h"
#include "node/assembly/restored_groups.h"
#include "node/config/partitions.h"
#include "recovery/backup/backup.h"
#include "tools/cli/replay/recorded_cluster.h"

namespace annulus::tools {

Result<ClusterConfig> cluster_for_backup(const std::string& directory) {
  const auto backup = recovery::Backup::open(directory);
  if (!backup) return backup.error();
  const recovery::Manifest& manifest = backup->manifest();
  // Only key classes have a weight, and for other units the size of the files has to do.
  std::uint64_t weight = 0;
  for (const recovery::BackupGroup& group : manifest.groups) {
    const auto root = backup->root(group);
    if (!root) return root.error();
    for (const recovery::UnitRecord& unit : root->units) weight += unit.weight;
  }
  const std::uint64_t state_mb = std::max(weight, manifest.bytes()) >> 20U;
  auto cluster = recorded_cluster(manifest, ServiceConfig{}.memory_mb + 2 * state_mb);
  if (!cluster) return Error{directory + ": " + cluster.error().message};
  cluster->id = new_restored_id(manifest);
  if (!has_slices(*cluster) || manifest.groups.size() == 1) return cluster;
  // The groups of a program's own service may be impossible to join.
  const bool keeps_groups = std::ranges::any_of(offered_services(), [&](const ServiceMaker& maker) {
    return maker.splits_online && maker.name != "kv" &&
           service_id(cluster->services, maker.name) != 0;
  });
  cluster->nodes.resize(keeps_groups ? kRestoredGroupReplicasMin * manifest.groups.size() : 1,
                        {.kind = NodeKind::kReplica});
  return cluster;
}

}  // namespace annulus::tools
