#include "proxy/features/administration/server_commands.h"

#include <algorithm>
#include <vector>

#include "proxy/connections/thread_pause.h"
#include "proxy/features/administration/config.h"
#include "proxy/features/debugging/latency_reports.h"

namespace annulus::proxy {
namespace {

/// No proxy feeds a replication stream of Redis, so the offsets stay 0.
void write_role(const ReportedRole& role, RespWriter& writer) {
  if (!role.is_master) {
    const bool is_linked = role.master != nullptr;
    writer.array(5);
    writer.bulk("slave");
    writer.bulk(is_linked ? role.master->host : "?");
    writer.integer(is_linked ? role.master->redis_port : 0);
    writer.bulk(is_linked ? "connected" : "connect");
    return writer.integer(is_linked ? 0 : -1);
  }
  writer.array(3);
  writer.bulk("master");
  writer.integer(0);
  writer.array(role.replicas.size());
  for (const AnnouncedProxy* replica : role.replicas) {
    writer.array(3);
    writer.bulk(replica->host);
    writer.bulk(std::to_string(replica->redis_port));
    writer.bulk("0");
  }
}

/// Answers the commands whose reply depends on no state.
void answer_constant(std::string_view name, RespWriter& writer) {
  if (name == "latency|latest" || name == "module|list") {
    writer.array(0);
  } else if (name == "cluster") {
    writer.error("ERR This instance has cluster support disabled");
  } else if (name == "shutdown") {
    writer.error("ERR clients cannot stop a node; send SIGTERM to its process, or use systemctl");
  } else {
    CHECK(name == "save" || name == "bgsave" || name == "bgrewriteaof");
    writer.error("ERR the server writes no RDB or AOF files; take a backup with 'annulus backup'");
  }
}

/// The ids of the slow log are consecutive over all threads, and each thread keeps as many entries
/// as the whole log may have. The log therefore is the entries from this id on.
std::int64_t oldest_slow_log_id(const SharedState& shared) {
  const auto entries_max = static_cast<std::int64_t>(shared.settings.slow_log_entries_max());
  return std::max(shared.slow_log_id_first, shared.slow_log_id_next - entries_max);
}

void execute_slow_log(ConnectionTable& connections, std::string_view name,
                      redis::Arguments arguments, Nanos now, RespWriter& writer) {
  const ThreadPause pause(connections, now);
  SharedState& shared = connections.state().shared;
  if (name == "slowlog|len") {
    writer.integer(shared.slow_log_id_next - oldest_slow_log_id(shared));
  } else if (name == "slowlog|reset") {
    shared.slow_log_id_first = shared.slow_log_id_next;
    writer.ok();
  } else {
    std::vector<const SlowLog*> logs;
    for (const ThreadState* thread : pause.threads()) logs.push_back(&thread->slow_log);
    SlowLog::get(logs, oldest_slow_log_id(shared), arguments, writer);
  }
}

/// The caller wants the present settings to survive a restart. Those of the cluster always do.
void config_rewrite(const Settings& settings, RespWriter& writer) {
  const std::string_view changed = settings.first_changed();
  if (changed.empty()) return writer.ok();
  writer.error("ERR Rewriting config file: '" + std::string(changed) +
               "' lasts only until this proxy restarts; set it again after each start");
}

}  // namespace

void execute_server_command(ConnectionTable& connections, const CommandInfo& command,
                            redis::Arguments arguments, Nanos now, RespWriter& writer) {
  SharedState& shared = connections.state().shared;
  const std::string_view name = command.name;
  if (name == "lastsave") {
    // A Redis that has never written an RDB file answers the same.
    writer.integer(shared.started_unix_seconds);
  } else if (name == "role") {
    write_role(reported_role(shared), writer);
  } else if (name.starts_with("slowlog|")) {
    execute_slow_log(connections, name, arguments, now, writer);
  } else if (name == "latency|histogram") {
    write_latency_histograms(ThreadPause(connections, now), arguments.subspan(2), writer);
  } else if (name == "config|resetstat") {
    shared.acl_log.reset_totals();
    const ThreadPause pause(connections, now);
    for (ThreadState* thread : pause.threads()) thread->statistics.reset();
    shared.store_history.reset_removals();
    writer.ok();
  } else if (name == "config|rewrite") {
    config_rewrite(shared.settings, writer);
  } else {
    answer_constant(name, writer);
  }
}

void config_set(ConnectionTable& connections, redis::Arguments arguments, Nanos now,
                RespWriter& writer) {
  const ThreadPause pause(connections, now);
  SharedState& shared = connections.state().shared;
  const Settings::Change change = plan_config_set(shared, arguments);
  if (!change.error.empty()) return writer.error(change.error);
  // A longer slow log must not bring entries back.
  shared.slow_log_id_first = oldest_slow_log_id(shared);
  shared.settings.apply(change);
  for (ThreadState* thread : pause.threads()) {
    thread->slow_log.configure(shared.settings.slow_log_threshold_us(),
                               shared.settings.slow_log_entries_max());
  }
  writer.ok();
}

}  // namespace annulus::proxy
