#include "proxy/features/administration/info.h"

#include <sys/resource.h>
#include <sys/utsname.h>
#include <unistd.h>

#include <algorithm>
#include <bit>
#include <cstdio>
#include <map>
#include <string>

#include "proxy/connections/connection_table.h"
#include "proxy/connections/thread_pause.h"
#include "proxy/features/administration/config.h"
#include "proxy/features/debugging/latency_reports.h"
#include "services/redis/version.h"
#include "statemachine/execution/wait_gauge_names.h"

namespace annulus::proxy {
namespace {

bool wanted(redis::Arguments arguments, std::string_view section) {
  const bool by_default = section != "commandstats" && section != "latencystats";
  if (arguments.size() == 1) return by_default;
  for (std::string_view argument : arguments.subspan(1)) {
    if (equals_ignoring_case(argument, section) ||
        (by_default && equals_ignoring_case(argument, "default")) ||
        equals_ignoring_case(argument, "all") || equals_ignoring_case(argument, "everything")) {
      return true;
    }
  }
  return false;
}

/// This covers the whole process, which may host other nodes of an embedded cluster.
std::uint64_t resident_bytes() {
  unsigned long long pages = 0;
  std::FILE* const file = std::fopen("/proc/self/statm", "r");
  if (file == nullptr) return 0;
  if (std::fscanf(file, "%*u %llu", &pages) != 1) pages = 0;
  std::fclose(file);
  return pages * static_cast<std::uint64_t>(sysconf(_SC_PAGESIZE));
}

std::string mebibytes(std::uint64_t bytes) {
  char text[32];
  std::snprintf(text, sizeof(text), "%.2fM", static_cast<double>(bytes) / (1 << 20));
  return text;
}

/// A section is "# Name", followed by lines of "field:value".
class Text {
 public:
  void section(std::string_view name) {
    if (!text_.empty()) text_ += "\r\n";
    text_.append("# ").append(name).append("\r\n");
  }
  void field(std::string_view name, std::string_view value) {
    text_.append(name).append(":").append(value).append("\r\n");
  }
  void field(std::string_view name, std::uint64_t value) { field(name, std::to_string(value)); }
  const std::string& text() const { return text_; }

 private:
  std::string text_;
};

/// With partitions the limit applies to each, so used_memory is that of the fullest.
void describe_memory(const ThreadState& state, const StoreFacts& store, Text& text) {
  text.section("Memory");
  if (store.status) {
    text.field("used_memory", store.status->used_bytes);
    text.field("used_memory_human", mebibytes(store.status->used_bytes));
    const std::uint64_t peak = state.shared.store_history.note_size(store.status->used_bytes);
    text.field("used_memory_peak", peak);
    text.field("used_memory_peak_human", mebibytes(peak));
    text.field("used_memory_dataset", store.status->total_bytes);
    text.field("maxmemory", store.status->limit_bytes);
    text.field("maxmemory_human", mebibytes(store.status->limit_bytes));
  }
  if (store.scripts) {
    text.field("used_memory_scripts_eval", store.scripts->bytes);
    text.field("number_of_cached_scripts", store.scripts->count);
    text.field("used_memory_scripts", store.scripts->bytes);
    text.field("used_memory_scripts_human", mebibytes(store.scripts->bytes));
  }
  text.field("maxmemory_policy", name_of(state.eviction.policy()));
  const std::uint64_t resident = resident_bytes();
  text.field("used_memory_rss", resident);
  text.field("used_memory_rss_human", mebibytes(resident));
}

void describe_server(const ThreadState& state, Nanos now, Text& text) {
  const Nanos uptime = now - state.started_at;
  text.section("Server");
  text.field("redis_version", redis::kRedisVersion.text);
  text.field("redis_mode", "standalone");
  text.field("annulus_version", ANNULUS_RELEASE);
  text.field("annulus_mode", state.shared.is_replicated ? "replicated" : "client-server");
  if (utsname system{}; uname(&system) == 0) {
    text.field("os", std::string(system.sysname) + " " + system.release + " " + system.machine);
  }
  text.field("arch_bits", 8 * sizeof(void*));
  text.field("multiplexing_api", "epoll");
  text.field("process_id", static_cast<std::uint64_t>(getpid()));
  text.field("run_id", state.shared.run_id);
  text.field("tcp_port", state.shared.port);
  text.field("server_time_usec", std::to_string(state.unix_time_us()));
  text.field("uptime_in_seconds", static_cast<std::uint64_t>(uptime / kSecond));
  text.field("uptime_in_days", static_cast<std::uint64_t>(uptime / kSecond / 86'400));
}

/// The acceptors' logs stand for Redis's append-only file. Clients wait for `loading` to be 0.
void describe_persistence(const SharedState& shared, Text& text) {
  text.section("Persistence");
  text.field("loading", 0);
  text.field("async_loading", 0);
  text.field("rdb_bgsave_in_progress", 0);
  text.field("rdb_last_save_time", std::to_string(shared.started_unix_seconds));
  text.field("rdb_saves", 0);
  text.field("aof_enabled", shared.is_durable() ? 1 : 0);
  text.field("aof_rewrite_in_progress", 0);
  text.field("aof_rewrite_scheduled", 0);
  // Health checks read these two. A write that no majority can store is not acknowledged.
  text.field("aof_last_bgrewrite_status", "ok");
  text.field("aof_last_write_status", "ok");
}

void describe_replication(const ReportedRole& role, Text& text) {
  text.section("Replication");
  text.field("role", role.is_master ? "master" : "slave");
  if (role.master != nullptr) {
    text.field("master_host", role.master->host);
    text.field("master_port", role.master->redis_port);
    text.field("master_sync_in_progress", 0);
    text.field("slave_repl_offset", 0);
  }
  if (!role.is_master) text.field("master_link_status", role.master != nullptr ? "up" : "down");
  text.field("connected_slaves", role.replicas.size());
  for (std::size_t i = 0; i < role.replicas.size(); ++i) {
    const AnnouncedProxy& replica = *role.replicas[i];
    text.field("slave" + std::to_string(i), "ip=" + replica.host +
                                                ",port=" + std::to_string(replica.redis_port) +
                                                ",state=online,offset=0,lag=0");
  }
  text.field("master_repl_offset", 0);
}

void describe_clients(const ThreadPause& pause, const SharedState& shared,
                      const TrackingTotals& tracked, Text& text) {
  std::uint64_t connected = 0;
  std::uint64_t blocked = 0;
  std::uint64_t subscribed = 0;
  std::uint64_t watching = 0;
  std::uint64_t watched_keys = 0;
  for (ConnectionTable* table : pause.tables()) {
    for (const Connection& connection : table->all()) {
      connected += connection.is_listed() ? 1 : 0;
      blocked += connection.blocked || connection.is_held ? 1 : 0;
      if (!connection.is_listed()) continue;
      subscribed += connection.subscribes() ? 1 : 0;
      watching += connection.watched.empty() ? 0 : 1;
      watched_keys += connection.watched.count();
    }
  }
  text.section("Clients");
  text.field("connected_clients", connected);
  text.field("maxclients", shared.settings.clients_max());
  text.field("blocked_clients", blocked);
  text.field("tracking_clients", tracked.clients);
  text.field("pubsub_clients", subscribed);
  text.field("watching_clients", watching);
  text.field("total_watched_keys", watched_keys);
}

void describe_key_counts(const ThreadPause& pause, Text& text) {
  std::uint64_t hits = 0;
  std::uint64_t misses = 0;
  for (ThreadState* thread : pause.threads()) {
    hits += thread->statistics.hit_counts().hits();
    misses += thread->statistics.hit_counts().misses();
  }
  const StoreHistory::Counts removals =
      pause.threads().front()->shared.store_history.removals_since_reset();
  text.field("keyspace_hits", hits);
  text.field("keyspace_misses", misses);
  text.field("expired_keys", removals.expired);
  // Redis and Valkey have different names for this count.
  text.field("expired_subkeys", removals.expired_fields);
  text.field("expired_fields", removals.expired_fields);
  text.field("evicted_keys", removals.evicted);
}

void describe_stats(const ThreadPause& pause, const StoreFacts& store,
                    const TrackingTotals& tracked, Nanos now, Text& text) {
  const auto count = [&pause](ProxyCounter which) {
    std::uint64_t sum = 0;
    for (const ThreadState* thread : pause.threads()) sum += thread->statistics.since_reset(which);
    return sum;
  };
  std::uint64_t commands_per_second = 0;
  std::uint64_t errors = 0;
  for (const ThreadState* thread : pause.threads()) {
    commands_per_second += thread->statistics.commands_per_second(now);
    errors += thread->statistics.errors().total();
  }
  text.section("Stats");
  text.field("total_connections_received", count(ProxyCounter::kConnectionsAccepted));
  text.field("total_commands_processed",
             count(ProxyCounter::kCommandsLocal) + count(ProxyCounter::kCommandsReplicated));
  text.field("instantaneous_ops_per_sec", commands_per_second);
  text.field("total_net_input_bytes", count(ProxyCounter::kBytesIn));
  text.field("total_net_output_bytes", count(ProxyCounter::kBytesOut));
  text.field("rejected_connections", count(ProxyCounter::kRefuseClientsMax));
  describe_key_counts(pause, text);
  text.field("evicted_clients", count(ProxyCounter::kCloseOutputStalled));
  if (store.scripts) text.field("evicted_scripts", store.scripts->evicted);
  text.field("total_forks", 0);
  text.field("tracking_total_keys", tracked.keys);
  text.field("tracking_total_items", tracked.items);
  text.field("tracking_total_prefixes", tracked.prefixes);
  text.field("total_error_replies", errors);
  text.field("client_output_buffer_limit_disconnections",
             count(ProxyCounter::kCloseOutputFull) + count(ProxyCounter::kCloseSlowSubscriber) +
                 count(ProxyCounter::kCloseSlowMonitor));
  const AclLog& refusals = pause.threads().front()->shared.acl_log;
  text.field("acl_access_denied_auth", refusals.total("auth"));
  text.field("acl_access_denied_cmd", refusals.total("command"));
  text.field("acl_access_denied_key", refusals.total("key"));
  text.field("acl_access_denied_channel", refusals.total("channel"));
}

/// These are the times of the whole process, which may host other nodes, too.
void describe_cpu(Text& text) {
  rusage usage{};
  if (getrusage(RUSAGE_SELF, &usage) != 0) return;
  const auto seconds = [](const timeval& time) {
    return std::to_string(static_cast<double>(time.tv_sec) +
                          static_cast<double>(time.tv_usec) / 1e6);
  };
  text.section("CPU");
  text.field("used_cpu_sys", seconds(usage.ru_stime));
  text.field("used_cpu_user", seconds(usage.ru_utime));
}

void describe_commands(const ThreadPause& pause, Text& text) {
  text.section("Commandstats");
  for (const CommandInfo* command : all_commands()) {
    CommandStatistics::Row row;
    for (const ThreadState* thread : pause.threads()) {
      const CommandStatistics::Row& part = thread->statistics.row(*command);
      row.calls += part.calls;
      row.waited += part.waited;
      row.rejected += part.rejected;
      row.failed += part.failed;
    }
    if (row.calls == 0 && row.rejected == 0) continue;
    const Nanos waited_us = row.waited / kMicrosecond;
    char mean[32];
    std::snprintf(mean, sizeof(mean), "%.2f",
                  static_cast<double>(waited_us) /
                      static_cast<double>(std::max<std::uint64_t>(row.calls, 1)));
    text.field("cmdstat_" + std::string(command->name),
               "calls=" + std::to_string(row.calls) + ",usec=" + std::to_string(waited_us) +
                   ",usec_per_call=" + mean + ",rejected_calls=" + std::to_string(row.rejected) +
                   ",failed_calls=" + std::to_string(row.failed));
  }
}

void describe_latencies(const ThreadPause& pause, Text& text) {
  text.section("Latencystats");
  for (const CommandInfo* command : all_commands()) {
    const std::string value = latency_percentiles(pause, *command);
    if (!value.empty()) text.field("latency_percentiles_usec_" + std::string(command->name), value);
  }
}

void describe_errors(const ThreadPause& pause, Text& text) {
  std::map<std::string, std::uint64_t> counts;
  for (const ThreadState* thread : pause.threads()) {
    for (const auto& entry : thread->statistics.errors().entries()) {
      counts[entry.code] += entry.count;
    }
  }
  text.section("Errorstats");
  for (const auto& [code, count] : counts) {
    text.field("errorstat_" + code, "count=" + std::to_string(count));
  }
}

/// Covers the replicas of this process that have several workers. Each figure is their highest.
void describe_workers(const dataplane::Registry& registry, Text& text) {
  using ByName = std::map<std::string, std::uint64_t>;
  std::map<std::string, ByName> stages;
  ByName& total = stages[statemachine::kWaitTotalStage];
  ByName& calls = stages[statemachine::kWaitCountStage];
  const ByName& nanos = stages[statemachine::kWaitNanosStage];
  for (const dataplane::Registry::Gauge& gauge : registry.gauges()) {
    if (!stages.contains(gauge.stage)) continue;  // Other gauges are not safe on this thread.
    std::uint64_t& highest = stages[gauge.stage][gauge.name];
    highest = std::max(highest, gauge.read());
  }
  if (total.empty()) return;
  text.section("Workers");
  text.field("all_workers_wait_ratio",
             std::to_string(static_cast<double>(total["recent_ppm"]) / 1e6));
  text.field("all_workers_wait_calls", total["count"]);
  text.field("all_workers_wait_usec", total["nanos"] / 1'000);
  std::multimap<std::uint64_t, std::string, std::greater<>> worst_first;
  for (const auto& [cause, time] : nanos) worst_first.emplace(time, cause);
  int rank = 0;
  for (const auto& [time, cause] : worst_first) {
    text.field("wait_cause_" + std::to_string(rank++),
               "cause=" + cause + ",calls=" + std::to_string(calls[cause]) +
                   ",usec=" + std::to_string(time / 1'000));
  }
}

void describe_keyspace(const StoreFacts& store, Text& text) {
  if (!store.databases) return;
  const statemachine::kv::KvDatabaseCounts& counts = *store.databases;
  text.section("Keyspace");
  for (std::size_t i = 0; i < counts.keys.size(); ++i) {
    if (counts.keys[i] == 0) continue;
    text.field("db" + std::to_string(i),
               "keys=" + std::to_string(counts.keys[i].get()) +
                   ",expires=" + std::to_string(counts.expiring[i].get()) + ",avg_ttl=0");
  }
}

}  // namespace

bool reports_keys(const CommandInfo& command, redis::Arguments arguments) {
  if (command.name == "memory|stats") return true;
  return command.id == CommandId::kInfo && wanted(arguments, "keyspace");
}

/// The question stops all workers, so `INFO stats` alone lacks evicted_scripts.
bool reports_scripts(const CommandInfo& command, redis::Arguments arguments) {
  return command.id == CommandId::kInfo && wanted(arguments, "memory");
}

bool reports_memory(const CommandInfo& command, redis::Arguments arguments) {
  if (command.name == "memory|stats") return true;
  return (command.id == CommandId::kInfo && wanted(arguments, "memory")) ||
         (command.id == CommandId::kConfigGet && asks_for(arguments, "maxmemory"));
}

bool needs_removals(const CommandInfo& command, redis::Arguments arguments) {
  return (command.id == CommandId::kInfo && wanted(arguments, "stats")) ||
         (command.id == CommandId::kServer && command.name == "config|resetstat");
}

void write_info(ConnectionTable& connections, const PerThread<Tracking>& tracking,
                redis::Arguments arguments, const StoreFacts& store, Nanos now,
                RespWriter& writer) {
  const ThreadPause pause(connections, now);
  const ThreadState& state = connections.state();
  const TrackingTotals tracked = tracking_totals(tracking);
  Text text;
  if (wanted(arguments, "server")) describe_server(state, now, text);
  if (wanted(arguments, "clients")) describe_clients(pause, state.shared, tracked, text);
  if (wanted(arguments, "memory")) describe_memory(state, store, text);
  if (wanted(arguments, "persistence")) describe_persistence(state.shared, text);
  if (wanted(arguments, "stats")) describe_stats(pause, store, tracked, now, text);
  if (wanted(arguments, "replication")) describe_replication(reported_role(state.shared), text);
  if (wanted(arguments, "cpu")) describe_cpu(text);
  if (wanted(arguments, "commandstats")) describe_commands(pause, text);
  if (wanted(arguments, "errorstats")) describe_errors(pause, text);
  if (wanted(arguments, "latencystats")) describe_latencies(pause, text);
  if (wanted(arguments, "cluster")) {
    text.section("Cluster");
    text.field("cluster_enabled", 0);
  }
  if (wanted(arguments, "annulus")) {
    text.section("Annulus");
    text.field("health", name_of(proxy_health(state.shared)));
    text.field("partitions", state.partitions);
    text.field("groups", std::popcount(state.group_starts));
    text.field("proxy_threads", state.shared.threads.size());
    const auto names = dataplane::Counters<ProxyCounter>::names();
    for (std::size_t i = 0; i < names.size(); ++i) {
      text.field(names[i], total_count(state.shared, static_cast<ProxyCounter>(i)));
    }
  }
  if (wanted(arguments, "workers") && state.shared.registry != nullptr) {
    describe_workers(*state.shared.registry, text);
  }
  if (wanted(arguments, "keyspace")) describe_keyspace(store, text);
  writer.verbatim(text.text());
}

}  // namespace annulus::proxy
