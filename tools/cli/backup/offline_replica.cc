#include "tools/cli/backup/offline_replica.h"

#include "node/assembly/role_options.h"
#include "node/assembly/version_support.h"
#include "node/config/partitions.h"
#include "tools/cli/backup/progress_bar.h"

namespace annulus::tools {
namespace {

statemachine::EngineOptions offline_options(const ClusterConfig& cluster,
                                            const Services& services) {
  statemachine::EngineOptions options = engine_options(cluster, {}, 1);
  options.starts = partition_starts(cluster, services);
  options.support = version_support(versions_of(services));
  options.replies.replica = consensus::kLearnersMax;  // No batch names it as its replier.
  options.limits.logs = false;
  return options;
}

std::vector<statemachine::Service*> pointers_to(const Services& services) {
  std::vector<statemachine::Service*> pointers;
  for (const auto& each : services) pointers.push_back(each.get());
  return pointers;
}

}  // namespace

OfflineReplica::OfflineReplica(const ClusterConfig& cluster, Services services)
    : services_(std::move(services)),
      engine_(offline_options(cluster, services_), pointers_to(services_)) {}

Status OfflineReplica::load(const recovery::Backup& backup, const char* activity,
                            std::size_t group) {
  const auto root = backup.root(backup.manifest().groups.at(group));
  if (!root) return root.error();
  ProgressBar progress(activity, root->extent_bytes());
  return engine_.load(backup, *root, [&progress](std::uint64_t bytes) { progress.add(bytes); });
}

}  // namespace annulus::tools
