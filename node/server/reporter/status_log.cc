#include "node/server/reporter/status_log.h"

#include <algorithm>
#include <cstdio>
#include <utility>

#include "dataplane/result.h"
#include "node/config/partitions.h"
#include "node/server/health/node_faults.h"

namespace annulus::tools {

StatusLog::Lines StatusLog::note(const NodeSnapshot& node, const std::string& waits,
                                 Clock::time_point now) {
  CHECK(node.acceptor.has_value() == (node.kind == NodeKind::kAcceptor));
  Lines lines;
  // Whoever raises a warning logs it, with details that its sentence lacks.
  note_faults(node.faults.errors, lines);
  if (node.kind == NodeKind::kAcceptor) {
    note_floor(node, now, lines);
    note_coordinator(node, lines);
  } else if (node.kind == NodeKind::kReplica) {
    note_checkpoint(node, now, lines);
    note_recovery(node, waits, now, lines);
    note_partitions(node, lines);
  }
  return lines;
}

void StatusLog::note_faults(const std::set<std::string>& faults, Lines& lines) {
  for (const NodeFault& fault : node_faults()) {
    const std::string key = fault.key();
    if (faults.contains(key)) {
      if (faults_.insert(key).second) lines.push_back({fault_sentence(key), true});
    } else if (faults_.erase(key) != 0) {
      lines.push_back({"the fault '" + std::string(fault.figure.name) + "' has cleared"});
    }
  }
  CHECK(faults_ == faults);  // A node has only the faults of the table.
}

/// While a log is less than half full, the replicas keep up, and nobody needs to know the slowest.
void StatusLog::note_floor(const NodeSnapshot& node, Clock::time_point now, Lines& lines) {
  const NodeFigures::Log& log = node.figures.log;
  if (log.full_percent < 50 || log.floor_held_by == consensus::kNoNode) return;
  const consensus::Configuration& members = node.acceptor->members;
  const auto replica = members.learner_index(log.floor_held_by);
  if (!replica || now < next_disk_line_at_) return;
  next_disk_line_at_ = now + kDiskLineEvery;
  lines.push_back({"its log is " + std::to_string(log.full_percent) +
                   " % full, and kept from instance " + std::to_string(log.floor) + " on, for " +
                   name_at(members.learners[*replica].endpoint)});
}

/// The count of elections also shows a takeover that has come and gone between two snapshots.
void StatusLog::note_coordinator(const NodeSnapshot& node, Lines& lines) {
  const NodeFigures::Order& order = node.figures.order;
  if (std::exchange(elections_won_, order.elections_won) != order.elections_won) {
    lines.push_back(
        {"became the coordinator (leader) at about instance " + std::to_string(order.decided)});
  }
  if (std::exchange(coordinates_, order.coordinates) && !order.coordinates) {
    lines.push_back({"is no longer the coordinator"});
  }
  const consensus::Configuration& members = node.acceptor->members;
  const auto index = members.acceptor_index(order.coordinator);
  if (!index || std::exchange(coordinator_, order.coordinator) == order.coordinator) return;
  if (order.coordinates) return;
  lines.push_back({"the coordinator is now " + name_at(members.acceptors[*index].endpoint)});
}

void StatusLog::note_checkpoint(const NodeSnapshot& node, Clock::time_point now, Lines& lines) {
  const NodeFigures::Checkpoints& checkpoint = node.figures.checkpoints;
  if (checkpoint.instance == checkpoint_instance_ || now < next_disk_line_at_) return;
  checkpoint_instance_ = checkpoint.instance;
  next_disk_line_at_ = now + kDiskLineEvery;
  char size[32];
  std::snprintf(size, sizeof size, "%.1f MiB", static_cast<double>(checkpoint.bytes) / (1 << 20));
  lines.push_back({"has a checkpoint of " + std::string(size) + ", " +
                   std::to_string(node.checkpoints.age_seconds) + " s old, to instance " +
                   std::to_string(checkpoint.instance)});
}

void StatusLog::note_recovery(const NodeSnapshot& node, const std::string& waits,
                              Clock::time_point now, Lines& lines) {
  const NodeSnapshot::RecoveryTrend& trend = node.recovery;
  if ((!trend.gets_nothing && trend.seconds_left == 0) || now < next_recovery_line_at_) return;
  next_recovery_line_at_ = now + kRecoveryLineEvery;
  lines.push_back({trend.gets_nothing ? waits : "loads its state: " + trend.progress});
}

/// It is no news that a replica holds all partitions.
void StatusLog::note_partitions(const NodeSnapshot& node, Lines& lines) {
  const std::optional<consensus::PartitionMask>& held = node.figures.execution.partitions;
  if (!held || std::exchange(partitions_, *held) == *held) return;
  if (*held == consensus::first_partitions(cluster_.partitions)) return;
  lines.push_back({"holds partitions " + partitions_text(*held)});
}

std::string StatusLog::name_at(const dataplane::Endpoint& address) const {
  const auto listed = std::ranges::find(cluster_.nodes, address, &NodeConfig::address);
  return listed != cluster_.nodes.end() ? listed->name : dataplane::to_string(address);
}

}  // namespace annulus::tools
