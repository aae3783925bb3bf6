#include "node/config/partitions.h"

#include <algorithm>
#include <bit>

#include "consensus/membership/partitions.h"
#include "dataplane/hash.h"
#include "node/assembly/guards/guarded_service.h"

namespace annulus::tools {
namespace {

using statemachine::PartitionStarts;

/// Returns null unless the service with this id takes part in the split of a cluster with slices.
const ServiceMaker* splitting_maker(const ClusterConfig& cluster, std::size_t id) {
  if (id > cluster.services.size()) return nullptr;
  const ServiceMaker* const maker = find_service(cluster.services[id - 1].name);
  return maker != nullptr && maker->splits_online ? maker : nullptr;
}

/// A client need not have the code of the other services, which lie in the first slice.
Services make_splitting_services(const ClusterConfig& cluster) {
  constexpr std::uint64_t kUnusedMemoryBytes = 1U << 20U;
  Services made(cluster.services.size() + 1);
  for (std::size_t id = 1; id < made.size(); ++id) {
    const ServiceMaker* const maker = splitting_maker(cluster, id);
    if (maker == nullptr) continue;
    made[id] = maker->make({static_cast<std::uint8_t>(id), kUnusedMemoryBytes});
    if (!maker->redis) made[id] = guard_service(std::move(made[id]), maker->name, {});
  }
  return made;
}

/// Of one service, by its id.
PartitionStarts starts_of(const ClusterConfig& cluster, std::size_t id,
                          const statemachine::Service& service) {
  if (has_slices(cluster) && splitting_maker(cluster, id) == nullptr) return {};
  const std::uint32_t key_classes = service.key_classes();
  if (id <= cluster.services.size() && !cluster.services[id - 1].partitions_begin.empty()) {
    const ServiceConfig& config = cluster.services[id - 1];
    const ServiceMaker* const maker = find_service(config.name);
    CHECK(maker != nullptr && maker->class_at != nullptr);
    PartitionStarts starts{0};
    for (const std::uint64_t key : config.partitions_begin) starts.push_back(maker->class_at(key));
    return starts;
  }
  return statemachine::equal_partitions(key_classes, partition_count(cluster));
}

}  // namespace

/// Replicas with `partitions` in a cluster with one execute whatever their clients address to them.
bool has_slices(const ClusterConfig& cluster) {
  const auto holds_all = [](const NodeConfig& node) {
    return node.partitions == consensus::kAllPartitions;
  };
  return cluster.has_tags_without_partitions() && cluster.mode != Mode::kClientServer &&
         cluster.transport != TransportKind::kLocal &&
         std::ranges::all_of(cluster.nodes, holds_all);
}

std::uint32_t partition_count(const ClusterConfig& cluster) {
  return has_slices(cluster) ? consensus::kSlices : cluster.partitions;
}

std::vector<PartitionStarts> partition_starts(const ClusterConfig& cluster,
                                              const Services& services) {
  std::vector<PartitionStarts> starts(services.size());
  for (std::size_t id = 1; id < services.size(); ++id) {
    if (services[id] != nullptr) starts[id] = starts_of(cluster, id, *services[id]);
  }
  return starts;
}

/// The groups need not be numbered without gaps, because a merge deletes the tables of one.
consensus::PartitionMask founding_partitions(const ClusterConfig& cluster,
                                             const NodeConfig& replica) {
  std::uint32_t numbers = 0;
  for (const NodeConfig& node : cluster.nodes) {
    if (node.kind != NodeKind::kReplica || node.joins || node.standby) continue;
    numbers |= 1U << node.founding_group;
  }
  const std::uint32_t groups = std::popcount(numbers);
  if (groups <= 1) return replica.partitions;
  const auto held_by_first = [groups](std::uint32_t count) {
    return raw(statemachine::first_partitions(count * consensus::kSlices / groups));
  };
  const std::uint32_t before = std::popcount(numbers & ((1U << replica.founding_group) - 1));
  return consensus::PartitionMask{held_by_first(before + 1) & ~held_by_first(before)};
}

std::vector<std::string> settle_partitions(ClusterConfig& cluster) {
  for (const NodeConfig& node : cluster.nodes) {
    if (node.founding_group == 1 || has_slices(cluster)) continue;
    return {"'founding_group' of '" + node.name +
            "' needs hash_tags = true in [cluster], and no 'partitions' anywhere in the file"};
  }
  const std::uint32_t count = cluster.partitions;
  if (count == 1) return {};
  std::vector<std::string> mistakes;
  const std::uint64_t all = raw(statemachine::first_partitions(count));
  std::uint64_t held = 0;
  for (NodeConfig& node : cluster.nodes) {
    if (node.kind != NodeKind::kReplica) continue;
    const std::uint64_t its = raw(node.partitions) & all;
    const std::string name = "'partitions' of '" + node.name + "'";
    if (node.partitions != consensus::kAllPartitions && raw(node.partitions) != its) {
      mistakes.push_back(name +
                         " lists a partition that does not exist: [cluster] has partitions = " +
                         std::to_string(count) + ", numbered 0 to " + std::to_string(count - 1));
    } else if (its != 0 && !is_run(consensus::PartitionMask{its})) {
      mistakes.push_back(name +
                         " has a gap; a replica must hold consecutive partitions, such as [0, 1]");
    }
    node.partitions = consensus::PartitionMask{its};
    held |= its;
    if (node.joins) continue;  // it comes to whoever holds its partitions by then
    for (const NodeConfig& other : cluster.nodes) {
      const std::uint64_t others = raw(other.partitions) & all;
      if (&other == &node) break;
      if (other.kind != NodeKind::kReplica || other.joins || others == its || (others & its) == 0)
        continue;
      mistakes.push_back(name + " partly overlap those of '" + other.name +
                         "'; give the two replicas the same partitions, or none in common");
    }
  }
  if (held != all) {
    mistakes.push_back("no replica holds partition " + std::to_string(std::countr_one(held)) +
                       "; add it to the 'partitions' of at least one of the [[replicas]], "
                       "or of two for fault tolerance");
  }
  return mistakes;
}

std::string partitions_text(consensus::PartitionMask partitions) {
  const std::string first = std::to_string(std::countr_zero(raw(partitions)));
  const std::string last =
      std::to_string(std::bit_width(raw(partitions) & raw(consensus::kAllSlices)) - 1);
  return first == last ? first : first + "-" + last;
}

std::uint64_t state_id(const ClusterConfig& cluster) {
  if (cluster.partitions == 1 && !cluster.hash_tags) return cluster.id;
  std::vector<std::uint64_t> settings{cluster.id, cluster.partitions};
  for (const ServiceConfig& service : cluster.services) {
    if (cluster.partitions == 1) break;  // Appending a service must not change the id.
    settings.push_back(service.partitions_begin.size());
    settings.insert(settings.end(), service.partitions_begin.begin(),
                    service.partitions_begin.end());
  }
  return dataplane::hash_bytes(std::as_bytes(std::span(settings)));
}

std::shared_ptr<statemachine::PartitionMap> make_partition_map(const ClusterConfig& cluster,
                                                               const ServiceFactory& services) {
  if (partition_count(cluster) == 1) return nullptr;
  Services asked = has_slices(cluster) ? make_splitting_services(cluster) : services();
  const std::vector<PartitionStarts> starts = partition_starts(cluster, asked);
  auto map = std::make_shared<statemachine::PartitionMap>(
      partition_count(cluster), std::move(asked), starts, has_slices(cluster));
  if (!cluster.scripts_across_groups) map->confine_scripts();
  return map;
}

}  // namespace annulus::tools
