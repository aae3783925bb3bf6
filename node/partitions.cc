#include "node/partitions.h"

#include <algorithm>

#include "dataplane/hash.h"

namespace annulus::tools {
namespace {

using statemachine::PartitionStarts;

/// Of one service, by its id.
PartitionStarts starts_of(const ClusterConfig& cluster, std::size_t id,
                          const statemachine::Service& service) {
  const std::uint32_t key_classes = service.key_classes();
  if (id <= cluster.services.size() && !cluster.services[id - 1].partitions_begin.empty()) {
    const ServiceConfig& config = cluster.services[id - 1];
    const auto& makers = offered_services();
    const auto maker = std::ranges::find(makers, config.name, &ServiceMaker::name);
    CHECK(maker != makers.end() && maker->class_at != nullptr);
    PartitionStarts starts{0};
    for (const std::uint64_t key : config.partitions_begin) starts.push_back(maker->class_at(key));
    return starts;
  }
  return statemachine::equal_partitions(key_classes, cluster.partitions);
}

}  // namespace

Services hold_partitions(const ClusterConfig& cluster, const NodeConfig& node, Services services) {
  if (cluster.partitions == 1) return services;
  for (std::size_t id = 1; id < services.size(); ++id) {
    if (services[id] == nullptr) continue;
    const PartitionStarts starts = starts_of(cluster, id, *services[id]);
    services[id] = statemachine::partition_of(std::move(services[id]), starts, node.partitions);
  }
  return services;
}

std::uint64_t state_id(const ClusterConfig& cluster, const NodeConfig& node) {
  if (cluster.partitions == 1) return cluster.id;
  std::vector<std::uint64_t> settings{cluster.id, cluster.partitions, raw(node.partitions)};
  for (const ServiceConfig& service : cluster.services) {
    settings.push_back(service.partitions_begin.size());
    settings.insert(settings.end(), service.partitions_begin.begin(),
                    service.partitions_begin.end());
  }
  return dataplane::hash_bytes(std::as_bytes(std::span(settings)));
}

std::shared_ptr<statemachine::PartitionMap> make_partition_map(const ClusterConfig& cluster,
                                                               const ServiceFactory& services) {
  if (cluster.partitions == 1) return nullptr;
  Services asked = services();
  std::vector<PartitionStarts> starts(asked.size());
  for (std::size_t id = 1; id < asked.size(); ++id) {
    if (asked[id] != nullptr) starts[id] = starts_of(cluster, id, *asked[id]);
  }
  return std::make_shared<statemachine::PartitionMap>(cluster.partitions, std::move(asked),
                                                      std::move(starts));
}

}  // namespace annulus::tools
