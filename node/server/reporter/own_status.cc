#include "node/server/reporter/own_status.h"

#include <algorithm>

#include "consensus/wire/greeting_messages.h"
#include "dataplane/cpu_quota.h"
#include "node/assembly/build_record.h"
#include "node/assembly/version_support.h"
#include "node/config/partitions.h"
#include "node/server/health/node_waits.h"
#include "node/server/status/status_json.h"

namespace annulus::tools {
namespace {

std::string& own_release() {
  static std::string name = "of an unknown release";
  return name;
}

NodeStatus basic_status(const NodeConfig& node, const std::string& waits) {
  NodeStatus status{node.name, node.kind, dataplane::to_string(node.address), own_release(), waits};
  status.supports = version_support({});
  return status;
}

void add_acceptor_status(const ClusterConfig& cluster, const NodeSnapshot& snapshot,
                         NodeStatus& status) {
  const NodeFigures::Order& order = snapshot.figures.order;
  const NodeFigures::Log& log = snapshot.figures.log;
  status.membership = snapshot.acceptor->membership;
  status.coordinator = raw(order.coordinator);
  status.coordinates = order.coordinates;
  status.decided = order.decided;
  status.floor = log.floor;
  if (order.clock_ahead_ms / 1'000 != 0) status.clock_ahead_ms = order.clock_ahead_ms;
  if (cluster.durability != Durability::kDisk) return;
  status.backup_age_ms = log.backup_age_ms;
  status.backup_failures = log.backup_failures;
  status.log = LogStatus{log.free_bytes, log.full_percent, snapshot.log.stays_full,
                         snapshot.log.slow_write_ms};
}

void add_replica_status(const NodeSnapshot& snapshot, NodeStatus& status) {
  const NodeFigures& figures = snapshot.figures;
  status.decided = figures.order.decided;
  status.position = figures.order.delivered;
  status.falling_behind = figures.order.is_falling_behind;
  status.standby_lag_ms = figures.standby.lag_ms;
  status.partitions = figures.execution.partitions;
  status.cannot_merge = figures.execution.cannot_merge;
  status.stores = figures.execution.stores;
  status.memory_free_bytes = snapshot.memory_free_bytes;

  status.recovering = figures.lacks_state();
  status.gets_nothing = snapshot.recovery.gets_nothing;
  status.recovery_seconds_left = snapshot.recovery.seconds_left;
  status.key_classes_missing = figures.transfer.key_classes_missing;
  if (status.recovering) status.loaded_bytes = figures.transfer.bytes_loaded;

  const NodeFigures::Checkpoints& checkpoints = figures.checkpoints;
  status.upgrades_stored = checkpoints.upgrades_stored;
  status.cannot_write = snapshot.checkpoints.cannot_write;
  // Repeated attempts after a failure write bytes too, which must not look like progress.
  if (checkpoints.is_owed && checkpoints.failed == 0) {
    status.stored_bytes = checkpoints.bytes_written;
  }
  if (checkpoints.instance == 0) return;
  status.checkpoint =
      CheckpointStatus{checkpoints.instance, checkpoints.bytes, snapshot.checkpoints.age_seconds};
}

void add_standby_status(const ClusterConfig& cluster, const NodeConfig& node,
                        const NodeSnapshot& snapshot, NodeStatus& status) {
  status.standby_partition = node.standby_partition;
  status.standby_keys = snapshot.standby_keys;
  for (const ServiceConfig& service : cluster.services) {
    const auto store = status.stores.find(service.name);
    if (store != status.stores.end()) store->second.memory_mb = service.memory_mb;
  }
}

}  // namespace

void name_release(const std::string& release) { own_release() = release; }

std::string candidate_status(const NodeConfig& node, const std::string& waits) {
  NodeStatus status = basic_status(node, waits.substr(0, consensus::kSettingsBytesMax / 2));
  status.membership.standing = NodeState::kJoining;
  return write_status(status);
}

std::string joining_replica_status(const ClusterConfig& cluster, const NodeConfig& node) {
  NodeStatus status = basic_status(node, "waits to be admitted");
  status.membership.standing = NodeState::kJoining;
  status.memory_bytes = dataplane::machine_memory_bytes();
  for (const ServiceConfig& service : cluster.services) {
    // Any other service must have the same memory on all replicas.
    if (service.name == "kv" || service.name == "btree")
      status.memory_mb[service.name] = service.memory_mb;
  }
  return write_status(status);
}

NodeStatus running_status(const ClusterConfig& cluster, const NodeConfig& node,
                          const NodeSnapshot& snapshot) {
  CHECK(snapshot.kind == node.kind);
  const NodeFigures& figures = snapshot.figures;
  NodeStatus status = basic_status(node, node_waits(snapshot));
  status.supports = version_support(offered_versions(cluster.services));
  status.silent = snapshot.contacts.silent;
  status.never_heard = snapshot.contacts.never_heard;
  status.slow_command = figures.slow_command.has_value();
  if (figures.large_packets_lost_to) {
    status.large_packets_lost_to = dataplane::to_string(*figures.large_packets_lost_to);
  }
  status.faults.assign(snapshot.faults.errors.begin(), snapshot.faults.errors.end());
  status.warnings.assign(snapshot.faults.warnings.begin(), snapshot.faults.warnings.end());
  if (node.kind == NodeKind::kAcceptor) {
    add_acceptor_status(cluster, snapshot, status);
    return status;
  }
  if (node.kind == NodeKind::kReplica) {
    add_replica_status(snapshot, status);
    if (node.standby) add_standby_status(cluster, node, snapshot, status);
    if (!own_service_ids(cluster).empty()) status.build = own_build_id();
  }
  // A replica speaks for the proxy of its server too, which is no member that tools could look up.
  const ServerConfig* const server = cluster.server_of(node.name);
  status.refused_at_border =
      server != nullptr ? snapshot.process_refused_at_border : figures.proxy.refused_at_border;
  if (holds_part_of_state(cluster, figures)) {
    status.executed_per_second = snapshot.executed_per_second;
    if (server != nullptr) status.server = server->name;
  }
  return status;
}

/// The list of silent nodes is usually the longest, so it is cut first.
std::string status_for_frame(NodeStatus status) {
  std::string text = write_status(status);
  while (text.size() > consensus::kSettingsBytesMax && !status.silent.empty()) {
    status.silent.erase(status.silent.begin());
    text = write_status(status);
  }
  if (text.size() <= consensus::kSettingsBytesMax) return text;
  status.stores.clear();
  status.membership.pending.clear();
  return write_status(status);
}

bool holds_part_of_state(const ClusterConfig& cluster, const NodeFigures& figures) {
  const std::optional<consensus::PartitionMask>& held = figures.execution.partitions;
  return held && *held != consensus::first_partitions(partition_count(cluster));
}

}  // namespace annulus::tools
