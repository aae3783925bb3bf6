// The partitions that a configuration asks for, of the services that it names.
#pragma once

#include <memory>

#include "node/config.h"
#include "node/services.h"
#include "statemachine/partition_map.h"

namespace annulus::tools {

/// Gives all partitions to replicas that name none. Returns what is wrong: replicas that hold the
/// same are to replace each other, and answers of all others to fit together.
std::vector<std::string> settle_partitions(ClusterConfig& cluster);

/// Whether the cluster has one partition, and can be split into consensus::kSlices while it runs.
bool has_slices(const ClusterConfig& cluster);
/// What a replica that does not join later holds when the cluster is founded.
consensus::PartitionMask founding_partitions(const ClusterConfig& cluster,
                                             const NodeConfig& replica);
/// How many partitions or slices the groups of replicas share among them.
std::uint32_t partition_count(const ClusterConfig& cluster);

/// By service.
std::vector<statemachine::PartitionStarts> partition_starts(const ClusterConfig& cluster,
                                                            const Services& services);

/// Names the states on the replicas' disks. It covers the settings that decide where keys are.
std::uint64_t state_id(const ClusterConfig& cluster);

/// "2", or "0-3": of partitions that follow on each other.
std::string partitions_text(consensus::PartitionMask partitions);

/// For one client; null if the cluster cannot be divided. `services`: made for it.
std::shared_ptr<statemachine::PartitionMap> make_partition_map(const ClusterConfig& cluster,
                                                               const ServiceFactory& services);

}  // namespace annulus::tools
