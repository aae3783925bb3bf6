#include "proxy/administration/server_commands.h"

#include <ctime>
#include <random>

#include "dataplane/result.h"

namespace annulus::proxy {
namespace {

std::string random_run_id() {
  std::random_device random;
  std::string id(40, '0');
  for (char& digit : id) digit = "0123456789abcdef"[random() % 16];
  return id;
}

/// Answers the commands whose reply depends on no state.
void answer_constant(std::string_view name, RespWriter& writer) {
  if (name == "role") {
    // Every proxy takes writes, and none feeds a replication stream of Redis.
    writer.array(3);
    writer.bulk("master");
    writer.integer(0);
    writer.array(0);
  } else if (name == "latency|latest" || name == "module|list") {
    writer.array(0);
  } else if (name == "latency|histogram") {
    writer.map(0);
  } else if (name == "cluster") {
    writer.error("ERR This instance has cluster support disabled");
  } else if (name == "shutdown") {
    writer.error("ERR clients cannot stop a node; send SIGTERM to its process, or use systemctl");
  } else {
    CHECK(name == "save" || name == "bgsave" || name == "bgrewriteaof");
    writer.error("ERR the server writes no RDB or AOF files; take a backup with 'annulus backup'");
  }
}

}  // namespace

ServerCommands::ServerCommands(const dataplane::Counters<ProxyCounter>& counters)
    : statistics_(counters),
      started_unix_seconds_(unix_time_us() / 1'000'000),
      run_id_(random_run_id()) {
  slow_log_.configure(settings_.slow_log_threshold_us(), settings_.slow_log_entries_max());
}

std::int64_t ServerCommands::unix_time_us() const {
  timespec time{};
  clock_gettime(CLOCK_REALTIME, &time);
  return time.tv_sec * 1'000'000 + time.tv_nsec / 1'000 - skew_ms_ * 1'000;
}

void ServerCommands::execute(const CommandInfo& command,
                             std::span<const std::string_view> arguments, RespWriter& writer) {
  const std::string_view name = command.name;
  if (name == "lastsave") {
    writer.integer(started_unix_seconds_);  // as in a Redis that has never written an RDB file
  } else if (name == "slowlog|get") {
    slow_log_.get(arguments, writer);
  } else if (name == "slowlog|len") {
    writer.integer(static_cast<std::int64_t>(slow_log_.size()));
  } else if (name == "slowlog|reset") {
    slow_log_.clear();
    writer.ok();
  } else if (name == "config|resetstat") {
    statistics_.reset();
    writer.ok();
  } else if (name == "config|rewrite") {
    config_rewrite(writer);
  } else {
    answer_constant(name, writer);
  }
}

void ServerCommands::config_set(const Settings::Change& change, RespWriter& writer) {
  if (!change.error.empty()) return writer.error(change.error);
  settings_.apply(change);
  slow_log_.configure(settings_.slow_log_threshold_us(), settings_.slow_log_entries_max());
  writer.ok();
}

/// The caller wants the present settings to survive a restart. Those of the cluster always do.
void ServerCommands::config_rewrite(RespWriter& writer) const {
  const std::string_view changed = settings_.first_changed();
  if (changed.empty()) return writer.ok();
  writer.error("ERR Rewriting config file: '" + std::string(changed) +
               "' lasts only until this proxy restarts; set it again after each start");
}

}  // namespace annulus::proxy
