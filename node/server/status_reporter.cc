#include "node/server/status_reporter.h"

#include <cstdio>
#include <functional>
#include <utility>

#include "consensus/membership/membership.h"
#include "dataplane/cpu_quota.h"
#include "node/assembly/gauge_names.h"
#include "node/assembly/node_checkpoint.h"
#include "node/config/partitions.h"
#include "node/server/health/second_site.h"
#include "node/server/members_answer.h"
#include "node/server/process/exit_status.h"
#include "node/server/process/process_log.h"
#include "node/server/reporter/node_counters.h"
#include "node/server/reporter/own_status.h"

namespace annulus::tools {
namespace {

constexpr std::chrono::milliseconds kRenewEvery{20};
/// A state transfer counts as ended once no chunk has been sent for this long.
constexpr std::chrono::seconds kTransferPauseMax{2};

NodeSnapshot::Acceptor acceptor_snapshot(consensus::AcceptorNode& acceptor) {
  const consensus::Configuration members = consensus::decode(acceptor.board().read(), {});
  return {members, own_membership(acceptor, members), acceptor.copy_check().waits()};
}

void print_status_lines(const std::string& node, const StatusLog::Lines& lines) {
  for (const StatusLog::Line& line : lines) {
    if (line.is_error) {
      print_error(node + ": " + line.text);
    } else {
      std::printf("%s: %s\n", node.c_str(), line.text.c_str());
      std::fflush(stdout);
    }
  }
}

}  // namespace

StatusReporter::StatusReporter(const Config& config, const NodeConfig& node, Node& runs,
                               dataplane::Registry& registry, const Peers& peers,
                               consensus::VersionHandshake& handshake)
    : config_(config),
      node_(node),
      runs_(runs),
      registry_(registry),
      peers_(peers),
      handshake_(handshake),
      log_watch_(log_write_times(registry, node.name), config.cluster.limits.value_bytes),
      checkpoint_watch_(checkpoint_path(node)),
      status_log_(config.cluster) {
  CHECK((runs.acceptor() != nullptr) == (node.kind == NodeKind::kAcceptor));
  CHECK((runs.worker() != nullptr) == (node.kind == NodeKind::kReplica));
  if (node.standby && !config.cluster.secret_file.empty()) {
    // The transport watches the file already, so this shares its keys.
    if (auto secret = watch_secret_file(config.cluster.secret_file)) secret_ = *secret;
  }
  add_gauges(registry);
}

void StatusReporter::add_gauges(dataplane::Registry& registry) {
  const auto add = [&](const GaugeName& gauge, std::function<std::uint64_t()> read) {
    registry.add({node_.name, gauge.stage, gauge.name, std::move(read)});
  };
  add({"cluster", "serves"}, [this] { return std::uint64_t{waits_.empty()}; });
  add({"cluster", "majority"}, [this] { return std::uint64_t{peers_.majority()}; });
  add({"cluster", "silent_nodes"}, [this] { return std::uint64_t{peers_.silent().size()}; });
  add({"cluster", "output_lines_dropped"}, log_lines_dropped);
  // An acceptor whose log is stalled has a fault of its own, which says more.
  add(kDiskHangsGauge,
      [this] { return std::uint64_t{figures_.disk_hangs() && !figures_.log.is_stalled}; });
  if (node_.kind == NodeKind::kAcceptor) {
    add(kSlowLogWriteGauge, [this] { return log_watch_.slow_write_ms(); });
  }
  if (node_.kind != NodeKind::kReplica) return;
  add({"cluster", "recovery_seconds_left"}, [this] { return recovery_watch_.seconds_left(); });
  for (std::uint32_t i = 0; node_.standby && i < partition_count(config_.cluster); ++i) {
    registry.add({node_.name, kPromotableStage, std::to_string(i),
                  [this, i] { return promotable_.get() >> i & 1U; }});
  }
  if (node_.directory.empty()) return;
  add({"cluster", "checkpoint_age_seconds"},
      [this] { return checkpoint_watch_.age_seconds(CheckpointWatch::Clock::now()); });
  add(kCheckpointFailingGauge, [this] { return std::uint64_t{checkpoint_watch_.cannot_write()}; });
}

void StatusReporter::renew() {
  const Clock::time_point now = Clock::now();
  if (now < renew_at_) return;
  renew_at_ = now + kRenewEvery;
  const NodeSnapshot snapshot = take_snapshot(now);
  NodeStatus status = running_status(config_.cluster, node_, snapshot);
  waits_ = status.waits;
  if (node_.standby) {
    // It cannot tell a lost first site from a lost link, and so judges as if that site ran.
    const bool is_promotable = standby_obstacle(status, true).empty();
    promotable_.set(is_promotable ? raw(standby_partitions(config_.cluster, status)) : 0);
  }
  print_status_lines(node_.name, status_log_.note(snapshot, waits_, now));
  text_ = status_for_frame(std::move(status));
  handshake_.publish(text_);
}

NodeSnapshot StatusReporter::take_snapshot(Clock::time_point now) {
  const ClusterConfig& cluster = config_.cluster;
  const NodeCounters counters(registry_, node_.name);
  figures_ = counters.figures();
  NodeSnapshot snapshot{node_.kind, cluster.mode != Mode::kClientServer, figures_};
  snapshot.log = log_watch_.note(figures_, now);
  // Three faults are gauges of this class. So a hung or slow disk is a fault in this snapshot, and
  // a failed checkpoint in the next one.
  snapshot.faults = counters.faults();
  snapshot.recovery = recovery_watch_.note(figures_, now);
  snapshot.checkpoints =
      checkpoint_watch_.note(figures_.checkpoints, CheckpointWatch::Clock::now());
  chunks_sent_.note(figures_.transfer.chunks_sent, now);
  commands_executed_.note(figures_.execution.commands, now);
  snapshot.executed_per_second = commands_executed_.per_second();
  snapshot.process_refused_at_border = commands_refused_at_border(registry_);
  snapshot.contacts = {peers_.acceptors(), peers_.acceptors_heard(), peers_.majority(),
                       peers_.silent(), peers_.never_heard()};
  if (node_.kind == NodeKind::kAcceptor) snapshot.acceptor = acceptor_snapshot(*runs_.acceptor());
  if (node_.kind == NodeKind::kReplica) {
    snapshot.has_worker_run =
        runs_.worker()->stage_counters()[dataplane::StageCounter::kTurns].get() != 0;
    if (cluster.durability != Durability::kDisk || node_.directory.empty() ||
        (node_.standby && snapshot.checkpoints.cannot_write)) {
      snapshot.memory_free_bytes = dataplane::memory_free_bytes();
    }
  }
  if (secret_ != nullptr) snapshot.standby_keys = key_ids(secret_->load());
  return snapshot;
}

bool StatusReporter::serves() const {
  return waits_.empty() ||
         (runs_.acceptor() != nullptr && runs_.standing() == consensus::Standing::kMember);
}

std::optional<consensus::Configuration> StatusReporter::members() const {
  if (runs_.acceptor() == nullptr || runs_.standing() == consensus::Standing::kJoining) return {};
  return consensus::decode(runs_.acceptor()->board().read(), {});
}

bool StatusReporter::has_other_groups() const {
  return holds_part_of_state(config_.cluster, figures_);
}

bool StatusReporter::gives_state() const {
  return chunks_sent_.has_changed_within(kTransferPauseMax, Clock::now());
}

}  // namespace annulus::tools
