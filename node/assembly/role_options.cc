#include "node/assembly/role_options.h"

#include <algorithm>
#include <bit>

#include "node/config/partitions.h"
#include "recovery/transfer/value_log.h"

namespace annulus::tools {

using statemachine::EngineOptions;

std::uint32_t delivery_ring_capacity(const Limits& limits) {
  return std::bit_floor(std::max(learner_window(limits) / 2, 2U));
}

statemachine::Speculate what_to_speculate(const NodeSetup& setup) {
  if (!setup.process.speculation) return statemachine::Speculate::kNothing;
  const bool writes = setup.process.speculate_writes == "auto"
                          ? setup.cluster.durability == Durability::kDisk
                          : setup.process.speculate_writes == "on";
  return writes ? statemachine::Speculate::kEverything : statemachine::Speculate::kReads;
}

EngineOptions engine_options(const ClusterConfig& cluster, const NodeConfig& node,
                             std::uint32_t workers) {
  EngineOptions options;
  options.workers = workers;
  options.batches_in_flight =
      std::clamp(delivery_ring_capacity(cluster.limits) / 2, 2U, options.batches_in_flight);
  options.partitions = cluster.partitions;
  options.hash_tags = cluster.has_tags_without_partitions();
  options.has_slices = has_slices(cluster);
  // A proxy with subscribers sends a command at least once a second.
  if (options.has_slices) options.split_delay = 3 * kSecond;
  options.sessions.partial = cluster.partitions > 1;
  options.node = node.id;
  options.sessions.sessions_max = cluster.limits.sessions;
  options.sessions.segments_max = cluster.limits.session_memory_mb;
  return options;
}

recovery::RecoveryOptions recovery_options(const ClusterConfig& cluster, const NodeConfig& node) {
  recovery::RecoveryOptions options;
  options.store.partitions = cluster.partitions;
  options.store.replay_bytes = std::uint64_t{node.replay_mb} << 20U;
  options.transfer.value_bytes_max = cluster.limits.value_bytes;
  options.transfer.log_bytes = std::max(options.transfer.log_bytes,
                                        16 * recovery::ValueLog::cost(cluster.limits.value_bytes));
  return options;
}

}  // namespace annulus::tools
