// The partitions that a configuration asks for, of the services that it names.
#pragma once

#include <memory>

#include "node/config.h"
#include "node/services.h"
#include "statemachine/partition_map.h"

namespace annulus::tools {

/// A replica's services, which from now on have what the node holds of each.
Services hold_partitions(const ClusterConfig& cluster, const NodeConfig& node, Services services);

/// What names the state that a replica keeps on its disk: with other partitions it is another one.
std::uint64_t state_id(const ClusterConfig& cluster, const NodeConfig& node);

/// For one client; null if the cluster is not divided. `services`: made for it.
std::shared_ptr<statemachine::PartitionMap> make_partition_map(const ClusterConfig& cluster,
                                                               const ServiceFactory& services);

}  // namespace annulus::tools
