#include "node/server/status_reporter.h"

#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>

#include "consensus/acceptor/log.h"
#include "consensus/membership/membership.h"
#include "dataplane/cpu_quota.h"
#include "dataplane/link/link_counters.h"
#include "node/assembly/guards/slow_command_watch.h"
#include "node/assembly/node_checkpoint.h"
#include "node/assembly/version_support.h"
#include "node/config/partitions.h"
#include "node/server/health/node_faults.h"
#include "node/server/health/store_text.h"
#include "node/server/members_answer.h"
#include "node/server/process/exit_status.h"
#include "node/server/process/process_log.h"
#include "node/server/status/status_json.h"
#include "node/server/telemetry/telemetry.h"

namespace annulus::tools {
namespace {

constexpr std::chrono::milliseconds kRenewEvery{20};
/// So many instances behind, a replica that is fed all the time answers as fast as any.
constexpr std::uint64_t kCaughtUpLagMax = 1'024;
/// A replica that lacks its state asks all others within it.
constexpr std::chrono::seconds kGivenWithin{5};
/// Under load checkpoints follow each other within seconds, which no reader of a log wants to know.
constexpr std::chrono::minutes kDiskToldEvery{1};
constexpr const char* kLargePacketsLostTo = "large_packets_lost_to";

std::string& release() {
  static std::string name = "of an unknown release";
  return name;
}

/// Frames have room for so much; the longest list goes first.
std::string fitting(NodeStatus told) {
  std::string text = write_status(told);
  while (text.size() > consensus::kSettingsBytesMax && !told.silent.empty()) {
    told.silent.erase(told.silent.begin());
    text = write_status(told);
  }
  if (text.size() <= consensus::kSettingsBytesMax) return text;
  told.stores.clear();
  told.membership.pending.clear();
  return write_status(told);
}

NodeStatus basic_status(const NodeConfig& node, const std::string& waits) {
  NodeStatus told{node.name, node.kind, dataplane::to_string(node.address), release(), waits};
  told.supports = version_support({});
  return told;
}

/// The name in the configuration file, or else the address.
std::string node_name_at(const Config& config, const dataplane::Endpoint& address) {
  const auto listed = std::ranges::find(config.cluster.nodes, address, &NodeConfig::address);
  return listed != config.cluster.nodes.end() ? listed->name : dataplane::to_string(address);
}

/// Says which slow command a worker is executing. Empty if there is none.
std::string slow_command_text(
    const std::map<std::pair<std::string, std::string>, std::uint64_t>& figures) {
  const auto found = figures.lower_bound({std::string(kSlowCommandStage), ""});
  if (found == figures.end() || found->first.first != kSlowCommandStage) return "";
  return "has been executing " + found->first.second + " for " +
         std::to_string(found->second / 1'000) + " s; see \"A slow command\" in the manual";
}

}  // namespace

void name_release(const std::string& name) { release() = name; }

std::string candidate_status(const NodeConfig& node, const std::string& waits) {
  NodeStatus told = basic_status(node, waits.substr(0, consensus::kSettingsBytesMax / 2));
  told.membership.standing = NodeState::kJoining;
  return write_status(told);
}

std::string joining_replica_status(const ClusterConfig& cluster, const NodeConfig& node) {
  NodeStatus told = basic_status(node, "waits to be admitted");
  told.membership.standing = NodeState::kJoining;
  const auto installed =
      static_cast<std::uint64_t>(sysconf(_SC_PHYS_PAGES) * sysconf(_SC_PAGESIZE));
  const std::uint64_t granted = dataplane::memory_limit_bytes();
  told.memory_bytes = granted == 0 ? installed : std::min(installed, granted);
  for (const ServiceConfig& service : cluster.services) {
    // Any other service must have the same memory on all replicas.
    if (service.name == "kv" || service.name == "btree")
      told.memory_mb[service.name] = service.memory_mb;
  }
  return write_status(told);
}

StatusReporter::StatusReporter(const Config& config, const NodeConfig& node, Node& runs,
                               dataplane::Registry& registry, const Peers& peers,
                               consensus::VersionHandshake& handshake)
    : config_(config),
      node_(node),
      runs_(runs),
      registry_(registry),
      peers_(peers),
      handshake_(handshake) {
  const auto add = [&](const char* name, std::function<std::uint64_t()> read) {
    registry.add({node.name, "cluster", name, std::move(read)});
  };
  add("serves", [this] { return std::uint64_t{waits_.empty()}; });
  add("majority", [this] { return std::uint64_t{peers_.majority()}; });
  add("silent_nodes", [this] { return std::uint64_t{peers_.silent().size()}; });
  add("output_lines_dropped", log_lines_dropped);
  // An acceptor that cannot vote has a fault of its own, which says more.
  add("disk_hangs", [this] {
    return std::uint64_t{disk_hangs() && figure("order", "log_stalled_seconds") == 0};
  });
  if (node.kind == NodeKind::kAcceptor) {
    add("slow_log_write_ms", [this] { return slow_disk_.slow_write_ms(); });
  }
  if (node.kind != NodeKind::kReplica) return;
  add("recovery_seconds_left", [this] { return load_.seconds_left(); });
  if (node.directory.empty()) return;
  add("checkpoint_age_seconds", [this] { return checkpoint_age(); });
  add("checkpoint_failing", [this] { return std::uint64_t{cannot_write_}; });
}

std::uint64_t StatusReporter::figure(const char* stage, const char* name) const {
  const auto found = figures_.find({stage, name});
  return found == figures_.end() ? 0 : found->second;
}

void StatusReporter::read_figures() {
  figures_.clear();
  for (const dataplane::Registry::Group& group : registry_.groups()) {
    if (node_of_label(group.node) != node_.name) continue;
    for (std::size_t i = 0; i < group.values.size(); ++i) {
      std::uint64_t& figure = figures_[{group.stage, group.names[i]}];
      const std::uint64_t value = group.values[i].get();
      const bool is_address = std::string_view(group.names[i]) == kLargePacketsLostTo;
      figure = is_address ? std::max(figure, value) : figure + value;
    }
  }
  for (const dataplane::Registry::Gauge& gauge : registry_.gauges()) {
    if (node_of_label(gauge.node) != node_.name) continue;
    std::uint64_t& figure = figures_[{gauge.stage, gauge.name}];
    // Several workers may each be executing a part of the same slow command.
    figure =
        gauge.stage == kSlowCommandStage ? std::max(figure, gauge.read()) : figure + gauge.read();
  }
}

void StatusReporter::follow_faults() {
  for (const NodeFault& fault : node_faults()) {
    std::set<std::string>& present = fault.is_warning ? warnings_ : faults_;
    if (figure(fault.stage, fault.gauge) != 0) {
      // Whoever raises a warning logs it, with details that the sentence lacks.
      const bool is_new = present.insert(fault.key()).second;
      if (is_new && !fault.is_warning) print_error(node_.name + ": " + fault_sentence(fault.key()));
    } else if (present.erase(fault.key()) != 0 && !fault.is_warning) {
      std::printf("%s: the fault '%s' has cleared\n", node_.name.c_str(), fault.gauge);
    }
  }
}

void StatusReporter::renew() {
  const Clock::time_point now = Clock::now();
  if (now < renew_at_) return;
  renew_at_ = now + kRenewEvery;
  note_log_writes(now);
  read_figures();
  note_motions();
  load_.note(figure("loader", "bytes_loaded"), figure("loader", "bytes_to_load"), now);
  // A slow command can silence the node's core, and would then be mistaken for missing peers.
  const std::string slow_command = slow_command_text(figures_);
  waits_ = slow_command.empty() ? missing() : slow_command;
  NodeStatus told = basic_status(node_, waits_);
  told.supports = version_support(offered_versions(config_.cluster.services));
  told.silent = peers_.silent();
  told.slow_command = !slow_command.empty();
  told.never_heard = peers_.never_heard();
  if (const std::uint64_t peer = figure("link", kLargePacketsLostTo); peer != 0) {
    told.large_packets_lost_to = dataplane::to_string(dataplane::unpack_endpoint(peer));
  }
  follow_faults();
  told.faults.assign(faults_.begin(), faults_.end());
  told.warnings.assign(warnings_.begin(), warnings_.end());
  if (runs_.acceptor() != nullptr) describe_acceptor(now, told);
  if (node_.kind == NodeKind::kReplica) describe_replica(now, told);
  tell_group_figures(now, told);
  text_ = fitting(std::move(told));
  handshake_.publish(text_);
}

void StatusReporter::describe_acceptor(Clock::time_point now, NodeStatus& told) {
  consensus::AcceptorNode& acceptor = *runs_.acceptor();
  const consensus::Configuration members = consensus::decode(acceptor.board().read(), {});
  tell_floor(members, now);
  log_coordinator(members);
  told.membership = own_membership(acceptor, members);
  told.coordinator = figure("order", "coordinator");
  told.coordinates = figure("order", "coordinates") != 0;
  told.decided = figure("order", "decided_instance");
  told.floor = figure("order", "floor_instance");
  const auto clock_ahead_ms = static_cast<std::int64_t>(figure("order", "clock_ahead_ms") -
                                                        figure("order", "clock_behind_ms"));
  if (clock_ahead_ms / 1'000 != 0) told.clock_ahead_ms = clock_ahead_ms;
  if (config_.cluster.durability != Durability::kDisk) return;
  told.backup_age_ms = figure("order", "backup_age_ms");
  told.backup_failures = figure("order", "backup_failures");
  told.log = {figure("order", "log_free_bytes"), figure("order", "log_full_percent"),
              log_stays_full(), slow_disk_.slow_write_ms()};
}

void StatusReporter::describe_replica(Clock::time_point now, NodeStatus& told) {
  note_checkpoint();
  tell_checkpoint(now);
  told.decided = figure("order", "decided_instance");
  told.position = figure("order", "delivered_instance");
  told.recovering = lacks_state();
  told.falling_behind = figure("order", "falling_behind") != 0;
  told.gets_nothing = gets_nothing();
  if (figure("standby", "has_caught_up") != 0) told.standby_lag_ms = figure("standby", "lag_ms");
  told.upgrades_stored = figure("checkpoint", "upgrades_stored");
  told.cannot_write = cannot_write_;
  told.key_classes_missing = figure("loader", "classes_missing");
  if (told.recovering) told.loaded_bytes = figure("loader", "bytes_loaded");
  if (writes_fetched() && failed_.value == 0) {
    told.stored_bytes = figure("checkpoint_file", "bytes_written");
  }
  told.recovery_seconds_left = load_.seconds_left();
  log_missing_state(now);
  if (figure("worker", "partitions_held") != 0) told.partitions = follow_partitions();
  told.cannot_merge = figure("worker", "cannot_merge") != 0;
  for (const auto& [key, limit] : figures_) {
    const auto& [stage, name] = key;
    if (!stage.starts_with(kServiceStage) || name != "limit_bytes") continue;
    told.stores[stage.substr(kServiceStage.size())] = {figure(stage.c_str(), "used_bytes"), limit};
  }
  if (config_.cluster.durability != Durability::kDisk || node_.directory.empty()) {
    told.memory_free_bytes = dataplane::memory_free_bytes();
  }
  if (checkpoint_ == 0) return;
  told.checkpoint = {checkpoint_, figure("checkpoint_file", "room_used"), checkpoint_age()};
}

/// A replica speaks for the proxy of its server too, which is no member that others could look up.
void StatusReporter::tell_group_figures(Clock::time_point now, NodeStatus& told) {
  if (node_.kind == NodeKind::kAcceptor) return;
  const ServerConfig* const server = config_.cluster.server_of(node_.name);
  std::uint64_t refused = 0;
  for (const dataplane::Registry::Group& group : registry_.groups()) {
    if (group.stage != "proxy") continue;
    if (server == nullptr && node_of_label(group.node) != node_.name) continue;
    for (std::size_t i = 0; i < group.values.size(); ++i) {
      if (std::string_view(group.names[i]) == "refused_at_border") refused += group.values[i].get();
    }
  }
  told.refused_at_border = refused;
  executed_.note(figure("worker", "executed"), now);
  if (!has_other_groups()) return;
  told.executed_per_second = executed_.per_second();
  if (server != nullptr) told.server = server->name;
}

bool StatusReporter::has_other_groups() const {
  const std::uint64_t held = figure("worker", "partitions_held");
  return held != 0 && held != raw(consensus::first_partitions(partition_count(config_.cluster)));
}

/// The count of elections also shows a takeover that has come and gone between two calls.
void StatusReporter::log_coordinator(const consensus::Configuration& members) {
  const char* const name = node_.name.c_str();
  const auto decided = static_cast<unsigned long long>(figure("order", "decided_instance"));
  if (elections_won_.note(figure("coordinator", "elections_won"))) {
    std::printf("%s: became the coordinator (leader) at about instance %llu\n", name, decided);
  }
  const bool coordinates = figure("order", "coordinates") != 0;
  if (std::exchange(coordinates_, coordinates) && !coordinates) {
    std::printf("%s: is no longer the coordinator\n", name);
  }
  const consensus::NodeId id{static_cast<std::uint32_t>(figure("order", "coordinator"))};
  const auto index = members.acceptor_index(id);
  if (!index || std::exchange(coordinator_, id) == id || coordinates) return;
  std::printf("%s: the coordinator is now %s\n", name,
              node_name_at(config_, members.acceptors[*index].endpoint).c_str());
}

/// Only of a log that is half full: below that, replicas keep step.
void StatusReporter::tell_floor(const consensus::Configuration& members, Clock::time_point now) {
  const std::uint64_t full = figure("order", "log_full_percent");
  const auto id = static_cast<std::uint32_t>(figure("order", "floor_held_by"));
  const auto replica = members.learner_index(consensus::NodeId{id});
  if (full < 50 || id == 0 || !replica || now < tell_disk_at_) return;
  tell_disk_at_ = now + kDiskToldEvery;
  const std::string name = node_name_at(config_, members.learners[*replica].endpoint);
  std::printf("%s: its log is %llu %% full, and kept from instance %llu on, for %s\n",
              node_.name.c_str(), static_cast<unsigned long long>(full),
              static_cast<unsigned long long>(figure("order", "floor_instance")), name.c_str());
  std::fflush(stdout);
}

void StatusReporter::tell_checkpoint(Clock::time_point now) {
  if (checkpoint_ == checkpoint_told_ || now < tell_disk_at_) return;
  checkpoint_told_ = checkpoint_;
  tell_disk_at_ = now + kDiskToldEvery;
  std::printf("%s: has a checkpoint of %.1f MiB, %llu s old, to instance %llu\n",
              node_.name.c_str(),
              static_cast<double>(figure("checkpoint_file", "room_used")) / (1 << 20),
              static_cast<unsigned long long>(checkpoint_age()),
              static_cast<unsigned long long>(checkpoint_));
  std::fflush(stdout);
}

void StatusReporter::note_log_writes(Clock::time_point now) {
  if (now < note_log_writes_at_) return;
  note_log_writes_at_ = now + std::chrono::seconds(1);
  for (const auto& [node, name, histogram] : registry_.histograms()) {
    if (node == node_.name && name == "log_write_ns") slow_disk_.note(histogram->snapshot());
  }
}

void StatusReporter::note_motions() {
  given_.note(figure("state_source", "chunks_sent"));
  fetched_.note(figure("state_receiver", "chunks") + figure("loader", "bytes_from_disk"));
  // In the order in which they can follow each other between two looks.
  if (written_.note(figure("checkpoint", "done"))) cannot_write_ = false;
  if (failed_.note(figure("checkpoint", "failed"))) cannot_write_ = true;
  lacking_.note(lacks_state() ? 1 : 0);
  if (figure("order", "coordinator") != 0) {
    replay_.note({.decided = figure("order", "decided_instance"),
                  .delivered = figure("order", "delivered_instance"),
                  .executed = figure("worker", "executed_instance"),
                  .deliveries_waiting = figure("stage.worker", "deliveries_waiting")});
  }
  const std::uint32_t batch_bytes = config_.cluster.limits.value_bytes;
  const std::uint64_t needed =
      consensus::log_reserve(batch_bytes) + consensus::log_cost(batch_bytes);
  // Both figures are 0 without a log, and until the acceptor has published them.
  const bool full = figure("order", "log_full_percent") != 0 &&
                    figure("order", "log_free_bytes") < needed && !disk_hangs();
  log_full_.note(full ? 1 : 0);
}

/// Under load a log may be full for a moment, until the replicas' next checkpoints are written.
bool StatusReporter::log_stays_full() const {
  return log_full_.value != 0 && !log_full_.within(std::chrono::seconds(1));
}

bool StatusReporter::disk_hangs() const {
  return figure("storage", "stalled_seconds") != 0 || figure("order", "log_stalled_seconds") != 0;
}

bool StatusReporter::writes_fetched() const { return figure("checkpoint", "owed") != 0; }

bool StatusReporter::lacks_state() const {
  return figure("order", "recovering") != 0 && !writes_fetched();
}

bool StatusReporter::gets_nothing() const {
  return lacking_.value != 0 && !lacking_.within(kGivenWithin) && !fetched_.within(kGivenWithin);
}

void StatusReporter::log_missing_state(Clock::time_point now) {
  constexpr std::chrono::seconds kLogEvery{5};
  if ((!gets_nothing() && load_.seconds_left() == 0) || now < log_missing_state_at_) return;
  log_missing_state_at_ = now + kLogEvery;
  const std::string text = gets_nothing() ? waits_ : "loads its state: " + load_.text();
  std::printf("%s: %s\n", node_.name.c_str(), text.c_str());
  std::fflush(stdout);
}

/// What the replica's state is of. Its log hears when that changes.
consensus::PartitionMask StatusReporter::follow_partitions() {
  const consensus::PartitionMask held{figure("worker", "partitions_held")};
  if (held != std::exchange(partitions_, held) &&
      held != consensus::first_partitions(config_.cluster.partitions)) {
    std::printf("%s: holds partitions %s\n", node_.name.c_str(), partitions_text(held).c_str());
    std::fflush(stdout);
  }
  return held;
}

/// Of the one that was there at the start, its file knows when it was written.
void StatusReporter::note_checkpoint() {
  const std::uint64_t held = figure("checkpoint", "held_instance");
  if (held == checkpoint_) return;
  const bool first = std::exchange(checkpoint_, held) == 0;
  checkpoint_at_ = std::chrono::system_clock::now();
  if (!first) return;
  std::error_code failure;
  const auto written = std::filesystem::last_write_time(checkpoint_path(node_), failure);
  if (!failure) {
    checkpoint_at_ = std::chrono::time_point_cast<std::chrono::system_clock::duration>(
        std::chrono::file_clock::to_sys(written));
  }
}

std::uint64_t StatusReporter::checkpoint_age() const {
  if (checkpoint_ == 0) return 0;
  const auto age = std::chrono::system_clock::now() - checkpoint_at_;
  const auto seconds = std::chrono::duration_cast<std::chrono::seconds>(age).count();
  return static_cast<std::uint64_t>(std::max<std::int64_t>(seconds, 0));
}

std::string StatusReporter::missing() const {
  const bool ordered = config_.cluster.mode != Mode::kClientServer;
  if (node_.kind == NodeKind::kAcceptor && runs_.standing() == consensus::Standing::kJoining) {
    return "waits to be admitted";
  }
  if (ordered && !peers_.majority()) {
    return "waits for a majority of the acceptors: it hears " +
           std::to_string(peers_.acceptors_heard()) + " of " + std::to_string(peers_.acceptors());
  }
  switch (node_.kind) {
    case NodeKind::kAcceptor:
      return acceptor_misses();
    case NodeKind::kReplica:
      return ordered ? replica_misses() : "";
    case NodeKind::kProxy:
      // It has opened its sessions by commands, which were executed once they are answered.
      if (figure("client", "reply_streams") == 0) return "waits for a replica's answer";
      return figure("proxy", "ready") == 0 ? "waits until it can get commands ordered" : "";
  }
  return "";
}

std::string StatusReporter::acceptor_misses() const {
  if (runs_.standing() == consensus::Standing::kMajorityLost) {
    return "cannot be admitted: too many acceptors have lost their votes";
  }
  if (disk_hangs()) return "waits for its disk";
  if (runs_.acceptor()->copy_check().waits()) {
    return "has a copied log, which may lack votes, and waits for the other acceptors: start them "
           "all, or see \"Losing a majority\" in the manual";
  }
  if (!runs_.acceptor()->settled()) return "waits to learn what was decided before it joined";
  if (log_stays_full()) return "waits for free space in its log";
  return figure("order", "coordinator") == 0 ? "waits for an acceptor that coordinates" : "";
}

std::string StatusReporter::replica_misses() const {
  if (figure("standby", "awaits_level") != 0) {
    return "waits for feature level " +
           std::to_string(consensus::first_level_with(&consensus::Rules::has_standbys)) +
           ", which a standby needs: upgrade the servers, and run `cluster upgrade`";
  }
  if (figure("order", "coordinator") == 0) return "waits for an acceptor that coordinates";
  if (figure("stage.worker", "turns") == 0) return "is starting";
  if (gets_nothing())
    return "lacks its state, and no replica provides it: start a replica that has it";
  if (figure("order", "falling_behind") != 0) {
    return std::string(lacks_state() ? "recovers its state, but " : "") +
           "is left behind, because it is slower than the cluster: check its network link, its "
           "disk and its CPUs, or lower the rate of writes";
  }
  if (lacks_state())
    return "recovers its state" + (load_.text().empty() ? "" : ": " + load_.text());
  if (figure("history", "unconfirmed") != 0) return "checks its state against the acceptors' logs";
  if (writes_fetched()) {
    return "has its state in memory only: keep the other replicas' disks until it has written a "
           "checkpoint";
  }
  const std::uint64_t decided = figure("order", "decided_instance");
  const std::uint64_t position = replay_.is_done() ? figure("order", "delivered_instance")
                                                   : figure("worker", "executed_instance");
  if (replay_.is_done() && decided <= position + kCaughtUpLagMax) return "";
  return "catches up: " + std::to_string(decided - std::min(position, decided)) +
         " instances are left";
}

std::optional<consensus::Configuration> StatusReporter::members() const {
  if (runs_.acceptor() == nullptr || runs_.standing() == consensus::Standing::kJoining) return {};
  return consensus::decode(runs_.acceptor()->board().read(), {});
}

bool StatusReporter::serves() const {
  return waits_.empty() ||
         (runs_.acceptor() != nullptr && runs_.standing() == consensus::Standing::kMember);
}

}  // namespace annulus::tools
