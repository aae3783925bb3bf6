#include "node/assembly/restored_groups.h"

#include <algorithm>

#include "node/assembly/restore.h"
#include "node/assembly/role_options.h"
#include "node/config/partitions.h"
#include "statemachine/storage/engine_state.h"

namespace annulus::tools {
namespace {

using recovery::BackupGroup;
using recovery::GroupRoot;
using statemachine::ClassId;

/// Adds only the key classes of the group's own `partitions`. Its checkpoint also lists the classes
/// of the other groups, but has nothing in them except cached answers.
void add_held_units(const GroupRoot& root, consensus::PartitionMask partitions,
                    const statemachine::PartitionLayout& layout, GroupRoot& joined) {
  const auto is_held = [&](const auto& item) {
    const ClassId id{item.unit.get()};
    return layout.classes_in(partitions, service_of(id)).has(key_class_of(id));
  };
  std::ranges::copy_if(root.units, std::back_inserter(joined.units), is_held);
  std::ranges::copy_if(root.extents, std::back_inserter(joined.extents), is_held);
}

/// Turns one group's `directory` into that of all groups. It keeps that group's sessions, because
/// no client of the old cluster reaches the new one. It multiplies the memory limits by the number
/// of groups, because they applied to each group, and a cache would evict the keys that exceed
/// them.
Status widen_directory(const ClusterConfig& cluster, std::span<const BackupGroup> groups,
                       std::vector<std::byte>& directory) {
  statemachine::EngineState state(engine_options(cluster, {}, 1).sessions, {});
  if (Status loaded = state.load(directory); !loaded) return loaded;
  state.held.partitions = partitions_of(groups);
  for (statemachine::LimitEntry& limit : state.limits) limit.bytes = limit.bytes * groups.size();
  directory = state.save();
  return {};
}

Status expect_joinable(const ClusterConfig& cluster, const statemachine::PartitionLayout& layout,
                       const GroupRoot& joined) {
  const Services services = service_factory(cluster.services)();
  const statemachine::UnitTable units = unit_table_of(services);
  for (const ServiceConfig& service : cluster.services) {
    const std::uint8_t id = service_id(cluster.services, service.name);
    if (layout.divided(id) == nullptr) continue;
    if (units.storage(id) == nullptr) {
      return Error{"service '" + service.name + "' is stored as one unit in each"};
    }
    std::uint64_t bytes = 0;
    for (const recovery::UnitRecord& unit : joined.units) {
      if (service_of(ClassId{unit.unit.get()}) == id) bytes += unit.weight;
    }
    if (bytes <= std::uint64_t{service.memory_mb} << 20U) continue;
    return Error{"they hold " + std::to_string((bytes >> 20U) + 1) + " MiB of service '" +
                 service.name + "', and its memory_mb is " + std::to_string(service.memory_mb) +
                 ". To join them, raise that setting"};
  }
  return {};
}

Result<GroupRoot> joined_root(const ClusterConfig& cluster, const recovery::Backup& backup) {
  const std::vector<BackupGroup>& groups = backup.manifest().groups;
  const auto map = make_partition_map(cluster, service_factory(cluster.services));
  GroupRoot joined;
  for (const BackupGroup& group : groups) {
    const auto root = backup.root(group);
    if (!root) return root.error();
    if (joined.directory.empty()) joined.directory = root->directory;
    add_held_units(*root, group.partitions, map->layout(), joined);
  }
  Status status = expect_joinable(cluster, map->layout(), joined);
  if (status) status = widen_directory(cluster, groups, joined.directory);
  if (status) return joined;
  const std::string replicas = std::to_string(kRestoredGroupReplicasMin * groups.size());
  return Error{backup.directory() + ": its " + std::to_string(groups.size()) +
               " groups cannot be restored onto one, because " + status.error().message +
               ". To keep them apart, " +
               (has_slices(cluster)
                    ? "list at least " + replicas + " servers that do not have joins = true"
                    : "give the replicas the 'partitions' that `backup verify` prints")};
}

}  // namespace

/// With slices, the replicas are dealt out evenly to the backup's groups. Otherwise a replica takes
/// the group that contains its partitions. That group may be larger, because the replica drops the
/// other partitions when it starts, as after a split.
std::span<const BackupGroup> groups_for(const ClusterConfig& cluster, const NodeConfig& replica,
                                        const recovery::Manifest& manifest) {
  const std::span<const BackupGroup> groups = manifest.groups;
  if (has_slices(cluster) && partitions_of(groups) == consensus::kAllSlices) {
    const consensus::Configuration members = ring_configuration(cluster);
    const std::size_t count = members.learners.size();
    if (count < kRestoredGroupReplicasMin * groups.size()) return groups;
    const auto index = members.learner_index(replica.id);
    return index ? groups.subspan(*index * groups.size() / count, 1) : groups.first(0);
  }
  const auto found = std::ranges::find_if(groups, [&](const BackupGroup& group) {
    return cluster.partitions == 1 ? group.partitions == replica.partitions
                                   : contains(group.partitions, replica.partitions);
  });
  if (found != groups.end()) return {found, 1};
  const bool holds_all = cluster.partitions > 1 && replica.partitions == partitions_of(groups);
  return holds_all ? groups : groups.first(0);
}

consensus::PartitionMask partitions_of(std::span<const BackupGroup> groups) {
  std::uint64_t partitions = 0;
  for (const BackupGroup& group : groups) partitions |= raw(group.partitions);
  return consensus::PartitionMask{partitions};
}

Result<GroupRoot> root_for(const ClusterConfig& cluster, const NodeConfig& replica,
                           const recovery::Backup& backup) {
  const std::span<const BackupGroup> groups = groups_for(cluster, replica, backup.manifest());
  CHECK(!groups.empty());
  return groups.size() == 1 ? backup.root(groups.front()) : joined_root(cluster, backup);
}

Status expect_all_groups(const recovery::Backup& backup) {
  if (!has_one_partition(backup.manifest())) return {};
  const auto root = backup.root(backup.manifest().groups.front());
  if (!root) return root.error();
  const consensus::PartitionMask held = statemachine::EngineState::partitions_in(root->directory);
  if (contains(held, consensus::kAllSlices)) return {};
  return Error{backup.directory() + ": holds only the keys of partitions " + partitions_text(held) +
               " of a split cluster, because an earlier release has taken it; take the backup "
               "again with this release"};
}

}  // namespace annulus::tools
