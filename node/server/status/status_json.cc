#include "node/server/status/status_json.h"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <span>

namespace annulus::tools {
namespace {

/// A JSON value that is being read or written. Each type has one map_json() for both directions.
struct JsonPlace {
  /// A key is read whenever it is present, whatever `is_written` says.
  template <typename T>
  void key(const char* name, T& field, bool is_written = true) const {
    if (reads ? has(name) : is_written) map_json(JsonPlace{value[name], reads}, field);
  }
  /// The key is left out while its field is empty, false or 0.
  template <typename T>
  void key_if_set(const char* name, T& field) const {
    if constexpr (requires { field.empty(); }) {
      key(name, field, !field.empty());
    } else {
      key(name, field, static_cast<bool>(field));
    }
  }
  /// The key follows from other fields, so it is not read.
  template <typename T>
  void derived_key(const char* name, T field) const {
    if (!reads) key(name, field);
  }
  bool has(const char* name) const { return value.contains(name) && !value[name].is_null(); }
  /// Keeps the text that is read. Returns true if it has written such a text.
  bool pass_on(std::string& received) const {
    if (reads) received = value.dump();
    if (reads || received.empty()) return false;
    value = nlohmann::json::parse(received);
    return true;
  }

  nlohmann::json& value;
  bool reads;
};

template <typename T>
void map_json(JsonPlace at, T& plain) {
  if (at.reads) {
    at.value.get_to(plain);
  } else if constexpr (std::is_enum_v<T>) {
    at.value = raw(plain);  // The library would write the mask of all partitions as -1.
  } else {
    at.value = plain;
  }
}

template <typename T>
void map_json(JsonPlace at, std::optional<T>& optional) {
  if (at.reads) optional = T();
  if (optional) map_json(at, *optional);
}

template <typename T>
void map_json(JsonPlace at, std::vector<T>& list) {
  if (!at.reads) at.value = nlohmann::json::array_t(list.size());
  list.resize(at.value.size());
  for (std::size_t i = 0; i < list.size(); ++i) map_json(JsonPlace{at.value[i], at.reads}, list[i]);
}

template <typename T>
void map_json(JsonPlace at, std::map<std::string, T>& map) {
  if (at.value.is_null()) at.value = nlohmann::json::object();
  if (at.reads) {
    for (const auto& entry : at.value.get_ref<nlohmann::json::object_t&>()) map[entry.first];
  }
  for (auto& [name, field] : map) at.key(name.c_str(), field);
}

/// A name that only a newer release knows leaves the field at its default.
template <typename Enum>
void map_json_name(JsonPlace at, Enum& field, std::span<const char* const> names) {
  std::string name = names[static_cast<std::size_t>(field)];
  map_json(at, name);
  const auto found = std::find(names.begin(), names.end(), name);
  if (found != names.end()) field = static_cast<Enum>(found - names.begin());
}

void map_json(JsonPlace at, NodeState& state) { map_json_name(at, state, kNodeStates); }

void map_json(JsonPlace at, NodeKind& kind) {
  map_json_name(at, kind, std::array{"acceptor", "replica", "proxy"});
}

void map_json(JsonPlace at, Finding::Level& level) {
  map_json_name(at, level, std::array{"outage", "problem", "limit", "note"});
}

void map_json(JsonPlace at, NodeReport::MergePart& part) {
  map_json_name(at, part, std::array{"", "givers", "takers"});
}

void map_json(JsonPlace at, consensus::Versions& versions) {
  std::vector<std::uint16_t> services = listed_service_versions(versions);
  at.key("feature_level", versions.of[0]);
  at.key("service_versions", services);
  services.resize(consensus::kVersionedServicesMax, 1);
  std::ranges::copy(services, versions.of.begin() + 1);
}

void map_json(JsonPlace at, consensus::VersionSupport& support) {
  if (at.reads) support.newest = {};  // Its default is what this release supports.
  at.key("oldest_feature_level", support.oldest.of[0]);
  map_json(at, support.newest);
}

void map_json(JsonPlace at, consensus::GroupMerge& merge) {
  at.key("givers", merge.givers);
  at.key("takers", merge.takers);
}

void map_json(JsonPlace at, PendingRequest& request) {
  at.key("operation", request.operation);
  at.key("kind", request.kind);
  at.key_if_set("joining", request.joining);
  at.key_if_set("leaving", request.leaving);
}

void map_json(JsonPlace at, OwnMembership& own) {
  at.key("standing", own.standing);
  at.key("epoch", own.epoch);
  at.key("settled", own.settled);
  at.key("majority_lost", own.majority_lost);
  at.key_if_set("pending", own.pending);
}

void map_json(JsonPlace at, ListedMember& member) {
  at.key("id", member.id);
  at.key("address", member.address);
}

void map_json(JsonPlace at, ListedReplica& replica) {
  map_json(at, static_cast<ListedMember&>(replica));
  at.key("index", replica.index);
  at.key("partitions", replica.partitions);
  at.key("keeps", replica.keeps);
  at.key("retired", replica.retired);
}

void map_json(JsonPlace at, MemberList& list) {
  if (at.pass_on(list.received_json)) {
    for (std::size_t i = 0; i < list.acceptors.size(); ++i)
      at.value["acceptors"][i]["address"] = list.acceptors[i].address;
    for (std::size_t i = 0; i < list.replicas.size(); ++i)
      at.value["replicas"][i]["address"] = list.replicas[i].address;
    return;
  }
  if (at.reads || list.own.standing != NodeState::kUnknown) map_json(at, list.own);
  map_json(at, list.versions);
  at.key("epoch", list.epoch);
  at.key("from", list.from);
  at.key("merge", list.merge, list.merge.is_under_way());
  at.key("operations", list.operations);
  at.key("acceptors", list.acceptors);
  at.key("replicas", list.replicas);
  at.key_if_set("verdict", list.verdict);
}

void map_json(JsonPlace at, StoreSize& store) {
  at.key("used_bytes", store.used_bytes);
  at.key("limit_bytes", store.limit_bytes);
  at.key_if_set("uncounted_bytes", store.uncounted_bytes);
  at.key_if_set("can_evict", store.can_evict);
  at.key_if_set("memory_mb", store.memory_mb);
}

void map_json(JsonPlace at, LogStatus& log) {
  at.key("free_bytes", log.free_bytes);
  at.key("full_percent", log.full_percent);
  at.key("full", log.full);
  at.key("slow_write_ms", log.slow_write_ms);
}

void map_json(JsonPlace at, CheckpointStatus& checkpoint) {
  at.key("instance", checkpoint.instance);
  at.key("bytes", checkpoint.bytes);
  at.key("age_seconds", checkpoint.age_seconds);
}

void map_json(JsonPlace at, NodeStatus& status) {
  if (at.pass_on(status.received_json) || (!at.reads && status.name.empty())) return;
  if (at.reads || status.membership.standing != NodeState::kUnknown)
    map_json(at, status.membership);
  at.key("name", status.name);
  at.key("kind", status.kind);
  at.key("address", status.address);
  at.key("release", status.release);
  at.key("waits", status.waits);
  at.key_if_set("supports", status.supports);
  at.key("silent", status.silent, status.supports.has_value());
  at.key_if_set("never_heard", status.never_heard);
  at.key_if_set("large_packets_lost_to", status.large_packets_lost_to);
  at.key_if_set("faults", status.faults);
  at.key_if_set("warnings", status.warnings);
  at.key_if_set("slow_command", status.slow_command);
  at.key_if_set("decided", status.decided);
  at.key_if_set("refused_at_border", status.refused_at_border);
  at.key_if_set("coordinator", status.coordinator);
  at.key("coordinates", status.coordinates, status.coordinator.has_value());
  at.key("floor", status.floor, status.coordinator.has_value());
  at.key_if_set("clock_ahead_ms", status.clock_ahead_ms);
  at.key_if_set("backup_age_ms", status.backup_age_ms);
  at.key_if_set("backup_failures", status.backup_failures);
  at.key_if_set("log", status.log);
  at.key_if_set("position", status.position);
  at.key("recovering", status.recovering, status.position.has_value());
  at.key("key_classes_missing", status.key_classes_missing, status.position.has_value());
  at.key_if_set("loaded_bytes", status.loaded_bytes);
  at.key_if_set("stored_bytes", status.stored_bytes);
  at.key_if_set("recovery_seconds_left", status.recovery_seconds_left);
  at.key_if_set("falling_behind", status.falling_behind);
  at.key_if_set("gets_nothing", status.gets_nothing);
  at.key_if_set("cannot_write", status.cannot_write);
  at.key_if_set("cannot_merge", status.cannot_merge);
  at.key_if_set("upgrades_stored", status.upgrades_stored);
  at.key_if_set("partitions", status.partitions);
  at.key_if_set("stores", status.stores);
  at.key_if_set("checkpoint", status.checkpoint);
  at.key_if_set("memory_free_bytes", status.memory_free_bytes);
  at.key_if_set("standby_lag_ms", status.standby_lag_ms);
  at.key_if_set("standby_partition", status.standby_partition);
  at.key_if_set("standby_keys", status.standby_keys);
  at.key_if_set("executed_per_second", status.executed_per_second);
  at.key_if_set("server", status.server);
  at.key_if_set("build", status.build);
  at.key_if_set("memory_bytes", status.memory_bytes);
  at.key_if_set("memory_mb", status.memory_mb);
}

void map_json(JsonPlace at, NodeAnswer& node) {
  at.key("kind", node.kind);
  at.key("address", node.address);
  at.key("told", node.told);
  at.key("refusal", node.refusal);
  at.key("executed_probe", node.executed_probe);
}

void map_json(JsonPlace at, RefusedPeer& peer) {
  at.key("name", peer.name);
  at.key("address", peer.address);
  at.key("refusal", peer.refusal);
}

void map_json(JsonPlace at, NodeReport& node) {
  map_json(at, static_cast<NodeAnswer&>(node));
  at.derived_key("member", node.is_member());
  at.key("name", node.name);
  at.key("id", node.id);
  at.key("standing", node.standing);
  at.key("lag", node.lag);
  at.key("silent_seconds", node.silent_seconds);
  at.key("retired", node.retired);
  at.key_if_set("merge", node.merge);
  at.key_if_set("partitions", node.partitions);
  at.key("problems", node.problems);
}

void map_json(JsonPlace at, StandbyReport& standby) {
  map_json(at, static_cast<NodeAnswer&>(standby));
  at.key("name", standby.name);
  at.derived_key("promotable", standby.obstacle.empty());
  at.key("obstacle", standby.obstacle);
}

void map_json(JsonPlace at, SecondSite& site) {
  at.derived_key("can_take_over", site.can_take_over());
  at.key("obstacle", site.obstacle);
  at.key("standbys", site.standbys);
}

void map_json(JsonPlace at, GroupFigures& group) {
  at.key("partitions", group.partitions);
  at.key("servers", group.servers);
  at.key("silent", group.silent);
  at.key("stores", group.stores);
  at.key("executed_per_second", group.executed_per_second);
}

void map_json(JsonPlace at, GroupSummary& summary) {
  at.key("groups", summary.groups);
  at.key("refused_at_border", summary.refused_at_border);
}

void map_json(JsonPlace at, ClusterReport& report) {
  at.derived_key("healthy", report.is_healthy());
  at.derived_key("waits", report.problems());
  at.derived_key("warnings", report.warnings());
  at.derived_key("stop_risks", report.stop_risks());
  at.key("serves", report.serves);
  at.key("majority", report.majority);
  at.key("logs_full", report.logs_full);
  at.key("slow_command", report.slow_command);
  at.key("network_reached", report.network_reached);
  at.key_if_set("advice", report.advice);
  at.key("coordinator", report.coordinator);
  at.key("decided", report.decided);
  at.key_if_set("floor", report.floor);
  at.key_if_set("floor_held_by", report.floor_held_by);
  at.key("nodes", report.nodes);
  at.key("members", report.members);
  at.key("refusals", report.refusals);
  at.key_if_set("partitions", report.partitions);
  at.key_if_set("partition_missing", report.partition_missing);
  at.key_if_set("second_site", report.second_site);
  at.key("by_node", report.memberships);
  at.key("by_node", report.local_members);  // These replace the shorter entries.
  map_json(at, report.summary);
}

void map_json(JsonPlace at, Finding& finding) {
  at.key("level", finding.level);
  at.key("cause", finding.cause);
  at.key("text", finding.text);
  at.key("advice", finding.advice);
}

void map_json(JsonPlace at, StoreUse& store) {
  at.key("service", store.service);
  at.key("used_bytes", store.used_bytes);
  at.key("limit_bytes", store.limit_bytes);
}

void map_json(JsonPlace at, StageLoad& load) {
  at.key("node", load.node);
  at.key("stage", load.stage);
  at.key("cpu", load.cpu);
  at.key("busy", load.busy);
}

void map_json(JsonPlace at, WorkerWaits::Cause& cause) {
  at.key("text", cause.text);
  at.key("share", cause.share);
}

void map_json(JsonPlace at, WorkerWaits& waits) {
  at.key("replica", waits.replica);
  at.key("share", waits.share);
  at.key("causes", waits.causes);
}

void map_json(JsonPlace at, ProcessReport::Node& node) {
  at.key("name", node.name);
  at.key("server", node.server);
  at.key("kind", node.kind);
  at.key("local", node.local);
  at.key("state", node.state);
}

void map_json(JsonPlace at, ProcessReport::Recovery& recovery) {
  at.key("text", recovery.text);
  at.key("done", recovery.done);
}

void map_json(JsonPlace at, NetworkLoad::Flow& flow) {
  at.key("packets_per_second", flow.packets);
  at.key("bytes_per_second", flow.bytes);
}

void map_json(JsonPlace at, NetworkLoad& load) {
  at.key("transport", load.transport);
  at.key("mtu", load.mtu);
  at.key("link_mbps", load.link_mbps);
  at.key("received", load.received);
  at.key("sent", load.sent);
  at.key("errors_per_second", load.errors);
  at.key("overflows_per_second", load.overflows);
  at.key_if_set("receive_queue_fill", load.receive_queue_fill);
  at.key_if_set("frames_waiting_to_send", load.frames_waiting_to_send);
}

void map_json(JsonPlace at, NativeLoad& load) {
  at.key("clients", load.clients);
  at.key("commands_per_second", load.commands_per_second);
  at.key("timeouts_per_second", load.timeouts_per_second);
  at.key("p50_ns", load.p50_ns);
  at.key("p99_ns", load.p99_ns);
}

void map_json(JsonPlace at, StallReport& stall) {
  at.key("place", stall.place);
  at.key("stage", stall.stage);
  at.key("cause", stall.cause);
  at.key("ns", stall.ns);
  at.key("age_seconds", stall.age_seconds);
}

void map_json(JsonPlace at, BatchTrace& batch) {
  at.key("age_seconds", batch.age_seconds);
  at.key("unordered", batch.is_unordered);
  at.key("commands", batch.commands);
  at.key("client", batch.client);
  at.key_if_set("coordinator", batch.coordinator);
  at.key("replica", batch.replica);
  at.key_if_set("late_replica", batch.late_replica);
  at.key("total_ns", batch.total_ns);
  const JsonPlace parts{at.value["parts_ns"], at.reads};
  for (std::size_t i = 0; i < batch.parts_ns.size(); ++i) {
    parts.key(kTracePartNames[i], batch.parts_ns[i]);
  }
  at.key_if_set("stall", batch.stall);
}

void map_json(JsonPlace at, TraceReport& report) {
  at.key("cluster", report.cluster);
  at.key("process", report.process);
  at.key("typical", report.typical);
  at.key("slowest", report.slowest);
  at.key("stalls", report.stalls);
}

void map_json(JsonPlace at, ProcessReport& report) {
  at.derived_key("serves", report.serves());
  at.derived_key("level", report.level());
  at.key("cluster", report.cluster);
  at.key("process", report.process);
  at.key("release", report.release);
  at.key("findings", report.findings);
  at.key("headline", report.headline);
  at.key("coordinator", report.coordinator);
  at.key("acceptors", report.acceptors);
  at.key("acceptors_heard", report.acceptors_heard);
  at.key("nodes", report.nodes);
  at.key("ring", report.ring);
  at.key("commands_per_second", report.commands_per_second);
  at.key("ordered_per_second", report.ordered_per_second);
  at.key("clients", report.clients);
  at.key("p50_ns", report.p50_ns);
  at.key("p99_ns", report.p99_ns);
  at.key("log_write_ns", report.log_write_ns);
  at.key("native", report.native, report.native.clients != 0);
  at.key_if_set("command_ns", report.command_ns);
  at.key("stores", report.stores);
  at.key("stages", report.stages);
  at.key("worker_waits", report.worker_waits);
  at.key("recoveries", report.recoveries);
  at.key_if_set("history", report.history);
  at.key_if_set("network", report.network);
  if (!at.reads || at.has("groups")) map_json(at, report.summary);
}

}  // namespace

template <typename T>
std::string write_status(T value) {
  constexpr bool kOnlyAscii = std::is_same_v<T, NodeStatus> || std::is_same_v<T, ProcessReport> ||
                              std::is_same_v<T, TraceReport>;
  nlohmann::json tree;
  map_json(JsonPlace{tree, false}, value);
  // Texts may quote requests and commands, which can hold any bytes.
  return tree.dump(-1, ' ', kOnlyAscii, nlohmann::json::error_handler_t::replace);
}

template <typename T>
std::optional<T> read_status(std::string_view text) {
  nlohmann::json tree = nlohmann::json::parse(text, nullptr, false);
  if (std::ranges::range<T> ? !tree.is_array() : !tree.is_object()) return std::nullopt;
  try {
    T value;
    map_json(JsonPlace{tree, true}, value);
    return value;
  } catch (const nlohmann::json::exception&) {
    return std::nullopt;
  }
}

template std::string write_status(NodeStatus);
template std::string write_status(MemberList);
template std::string write_status(std::vector<RefusedPeer>);
template std::string write_status(ProcessReport);
template std::string write_status(ClusterReport);
template std::string write_status(TraceReport);
template std::string write_status(std::vector<TraceReport>);
template std::optional<NodeStatus> read_status(std::string_view);
template std::optional<MemberList> read_status(std::string_view);
template std::optional<std::vector<RefusedPeer>> read_status(std::string_view);
template std::optional<ProcessReport> read_status(std::string_view);
template std::optional<TraceReport> read_status(std::string_view);

}  // namespace annulus::tools
