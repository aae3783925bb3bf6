// INFO: what the proxy says of itself and of the cluster, in the fields that Redis' tools read.
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <string>

#include "proxy/local_commands.h"

namespace annulus::proxy {
namespace {

bool wanted(std::span<const std::string_view> arguments, std::string_view section) {
  if (arguments.size() == 1) return true;
  for (std::string_view argument : arguments.subspan(1)) {
    if (equals_ignoring_case(argument, section) || equals_ignoring_case(argument, "default") ||
        equals_ignoring_case(argument, "all") || equals_ignoring_case(argument, "everything")) {
      return true;
    }
  }
  return false;
}

/// Of this process, in which other nodes of an embedded cluster live, too.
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

/// "# Name", then lines of "field:value".
class Text {
 public:
  void section(std::string_view name) {
    if (!text_.empty()) text_ += "\r\n";
    text_ += "# ";
    text_ += name;
    text_ += "\r\n";
  }
  void field(std::string_view name, std::string_view value) {
    text_ += name;
    text_ += ':';
    text_ += value;
    text_ += "\r\n";
  }
  void field(std::string_view name, std::uint64_t value) { field(name, std::to_string(value)); }
  const std::string& text() const { return text_; }

 private:
  std::string text_;
};

/// With partitions the limit applies to each, so used_memory is that of the fullest.
void describe_memory(const StoreFacts& store, Text& text) {
  text.section("Memory");
  if (store.status) {
    text.field("used_memory", store.status->used_bytes);
    text.field("used_memory_human", mebibytes(store.status->used_bytes));
    text.field("used_memory_dataset", store.status->total_bytes);
    text.field("maxmemory", store.status->limit_bytes);
    text.field("maxmemory_human", mebibytes(store.status->limit_bytes));
  }
  text.field("maxmemory_policy", "noeviction");
  text.field("used_memory_rss", resident_bytes());
}

/// `expiring` is used only if the cluster has not counted by database.
void describe_keyspace(const StoreFacts& store, std::uint64_t expiring, Text& text) {
  if (!store.keys && !store.databases) return;
  auto counts = store.databases.value_or(statemachine::kv::KvDatabaseCounts{});
  if (store.keys) {
    counts.keys[0] = *store.keys;
    counts.expiring[0] = std::min(expiring, *store.keys);
  }
  text.section("Keyspace");
  for (std::size_t i = 0; i < counts.keys.size(); ++i) {
    if (counts.keys[i] == 0) continue;
    text.field("db" + std::to_string(i),
               "keys=" + std::to_string(counts.keys[i].get()) +
                   ",expires=" + std::to_string(counts.expiring[i].get()) + ",avg_ttl=0");
  }
}

}  // namespace

bool LocalCommands::reports_keys(const CommandInfo& command, Strings arguments) {
  return command.id == CommandId::kInfo && wanted(arguments, "keyspace");
}

bool LocalCommands::reports_memory(const CommandInfo& command, Strings arguments) {
  return (command.id == CommandId::kInfo && wanted(arguments, "memory")) ||
         (command.id == CommandId::kConfigGet && asks_for(arguments, "maxmemory"));
}

void LocalCommands::info(Strings arguments, Nanos now, const StoreFacts& store,
                         RespWriter& writer) const {
  Text text;
  const auto count = [this](ProxyCounter which) { return counters_[which].get(); };
  if (wanted(arguments, "server")) {
    text.section("Server");
    text.field("redis_version", kRedisVersion);
    text.field("redis_mode", "standalone");
    text.field("annulus_version", kVersion);
    text.field("annulus_mode", facts_.mode);
    text.field("process_id", static_cast<std::uint64_t>(getpid()));
    text.field("tcp_port", facts_.port);
    text.field("uptime_in_seconds", static_cast<std::uint64_t>((now - started_) / kSecond));
    text.field("uptime_in_days", static_cast<std::uint64_t>((now - started_) / kSecond / 86'400));
  }
  if (wanted(arguments, "clients")) {
    text.section("Clients");
    text.field("connected_clients", count(ProxyCounter::kConnectionsOpen));
    text.field("maxclients", facts_.clients_max);
    text.field("blocked_clients", 0);
  }
  if (wanted(arguments, "memory")) describe_memory(store, text);
  if (wanted(arguments, "persistence")) {
    text.section("Persistence");
    text.field("loading", 0);
    text.field("rdb_bgsave_in_progress", 0);
    text.field("aof_rewrite_in_progress", 0);
  }
  if (wanted(arguments, "stats")) {
    text.section("Stats");
    text.field("total_connections_received", count(ProxyCounter::kConnectionsAccepted));
    text.field("total_commands_processed",
               count(ProxyCounter::kCommandsLocal) + count(ProxyCounter::kCommandsReplicated));
    text.field("total_net_input_bytes", count(ProxyCounter::kBytesIn));
    text.field("total_net_output_bytes", count(ProxyCounter::kBytesOut));
    text.field("rejected_connections", count(ProxyCounter::kRefuseClientsMax));
    text.field("evicted_clients", count(ProxyCounter::kCloseOutputStalled));
  }
  if (wanted(arguments, "replication")) {
    text.section("Replication");
    text.field("role", "master");
    text.field("connected_slaves", 0);
  }
  if (wanted(arguments, "annulus")) {
    text.section("Annulus");
    const auto names = dataplane::Counters<ProxyCounter>::names();
    for (std::size_t i = 0; i < names.size(); ++i) {
      text.field(names[i], counters_.values()[i].get());
    }
  }
  if (wanted(arguments, "keyspace")) describe_keyspace(store, expiring_, text);
  writer.verbatim(text.text());
}

}  // namespace annulus::proxy
