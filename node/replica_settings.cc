#include "node/replica_settings.h"

#include <algorithm>
#include <bit>

namespace annulus::tools {

using statemachine::EngineOptions;

std::uint32_t delivery_ring_capacity(const Limits& limits) {
  return std::bit_floor(std::max(learner_window(limits) / 2, 2U));
}

statemachine::Speculate what_to_speculate(const NodeSetup& setup) {
  if (!setup.speculation) return statemachine::Speculate::kNothing;
  const bool writes = setup.speculate_writes == "auto"
                          ? setup.cluster.durability == Durability::kDisk
                          : setup.speculate_writes == "on";
  return writes ? statemachine::Speculate::kEverything : statemachine::Speculate::kReads;
}

EngineOptions engine_options(const ClusterConfig& cluster, const NodeConfig& node,
                             std::uint32_t workers) {
  EngineOptions options;
  options.workers = workers;
  options.batches_in_flight =
      std::clamp(delivery_ring_capacity(cluster.limits) / 2, 2U, options.batches_in_flight);
  options.partitions = cluster.partitions;
  options.sessions.partial = cluster.partitions > 1;
  options.node = node.id;
  options.sessions.sessions_max = cluster.limits.sessions;
  options.sessions.segments_max = cluster.limits.session_memory_mb;
  return options;
}

std::uint64_t services_bytes(const Services& services) {
  std::uint64_t bytes = 0;
  for (const auto& service : services) {
    if (service == nullptr) continue;
    const statemachine::SegmentStore& store = service->segments();
    bytes += statemachine::state_bytes_max(store.segment_bytes(), store.count_max());
  }
  return bytes;
}

std::uint64_t copy_bytes(const ClusterConfig& cluster, std::uint64_t services) {
  const statemachine::SessionOptions sessions = engine_options(cluster, {}, 1).sessions;
  return services + statemachine::state_bytes_max(
                        sessions.segment_bytes, statemachine::EngineState::segments_max(sessions));
}

std::uint64_t value_log_bytes(const ClusterConfig& cluster, std::uint64_t services) {
  const std::uint64_t least =
      std::max(std::uint64_t{64} << 20, 16 * consensus::ValueLog::cost(cluster.limits.value_bytes));
  return std::max(services, least);
}

recovery::CheckpointOptions checkpoint_options(const ClusterConfig& cluster,
                                               const Services& services) {
  const statemachine::SessionOptions sessions = engine_options(cluster, {}, 1).sessions;
  recovery::CheckpointOptions options;
  options.state_bytes_max = copy_bytes(cluster, services_bytes(services));
  options.segment_bytes_max = sessions.segment_bytes;
  options.segments_max = statemachine::EngineState::segments_max(sessions);
  for (const auto& service : services) {
    if (service == nullptr) continue;
    const statemachine::SegmentStore& store = service->segments();
    options.segment_bytes_max = std::max(options.segment_bytes_max, store.segment_bytes());
    options.segments_max += store.count_max();
  }
  return options;
}

}  // namespace annulus::tools
