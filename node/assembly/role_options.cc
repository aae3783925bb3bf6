#include "node/assembly/role_options.h"

#include <algorithm>
#include <bit>

#include "dataplane/cpu_quota.h"
#include "node/config/partitions.h"
#include "recovery/transfer/value_log.h"

namespace annulus::tools {

using statemachine::EngineOptions;

void make_standby(const ClusterConfig& cluster, const NodeConfig& node,
                  ReplicaNodeOptions& options) {
  consensus::StandbyOptions standby{node.id, node.standby_partition};
  for (const NodeConfig& each : cluster.nodes) {
    if (each.standby && each.id != node.id) standby.others.push_back(each.address);
  }
  options.learner.standby = std::move(standby);
  options.learner.learner.is_standby = true;
  options.drives_timers = false;
  options.recovery.transfer.is_standby = true;
  options.recovery.store.memory_for_root = [] { return dataplane::memory_free_bytes(); };
  // The sources of its state are a long round trip away.
  options.recovery.transfer.probe_after = 200 * kMillisecond;
  options.recovery.transfer.peer_silent = 2 * kSecond;
}

std::uint32_t delivery_ring_capacity(const Limits& limits) {
  return std::bit_floor(std::max(learner_window(limits) / 2, 2U));
}

std::uint64_t retained_bytes(const Limits& limits) {
  return std::min(std::uint64_t{limits.retain} * limits.value_bytes,
                  std::uint64_t{limits.retain_mb} << 20);
}

std::uint64_t undecided_bytes(const Limits& limits) {
  return std::uint64_t{limits.window} * limits.value_bytes;
}

consensus::AcceptorNodeOptions acceptor_options(const ClusterConfig& cluster,
                                                const NodeConfig& node, std::uint32_t frame_bytes) {
  consensus::AcceptorNodeOptions options;
  options.identity = {.cluster = cluster.id, .node = node.id};
  options.value_bytes_max = cluster.limits.value_bytes;
  options.acceptor.retain = cluster.limits.retain;
  options.acceptor.retain_bytes = retained_bytes(cluster.limits);
  options.acceptor.undecided_bytes = undecided_bytes(cluster.limits);
  options.acceptor.fragment_bytes = consensus::fragment_bytes(frame_bytes);
  options.acceptor.fingerprint = fingerprint(cluster);
  options.coordinator.least_versions = consensus::Versions::at_level(consensus::kOldestServedLevel);
  options.coordinator.window = cluster.limits.window;
  options.coordinator.learner_window = learner_window(cluster.limits);
  options.coordinator.fragment_bytes = options.acceptor.fragment_bytes;
  options.coordinator.fingerprint = options.acceptor.fingerprint;
  return options;
}

consensus::LearnerNodeOptions learner_options(const ClusterConfig& cluster,
                                              const NodeConfig& node) {
  consensus::LearnerNodeOptions options;
  options.identity = {.cluster = cluster.id, .node = node.id};
  options.value_bytes_max = cluster.limits.value_bytes;
  options.learner.window = learner_window(cluster.limits);
  options.divided = partition_count(cluster) > 1;
  if (!options.divided) options.learner.partitions = node.partitions;
  options.durable = cluster.durability == Durability::kDisk;
  options.client_server = cluster.mode == Mode::kClientServer;
  return options;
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
  options.transfer.bytes_per_ms = std::uint64_t{node.transfer_mb_per_second} * 1'000;
  options.transfer.value_bytes_max = cluster.limits.value_bytes;
  options.transfer.log_bytes = std::max(options.transfer.log_bytes,
                                        16 * recovery::ValueLog::cost(cluster.limits.value_bytes));
  return options;
}

}  // namespace annulus::tools
