// INFO: what the proxy says of itself and of the cluster, in the fields that Redis' tools read.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "proxy/thread_state.h"
#include "services/lua/script_usage.h"

namespace annulus::proxy {

/// It follows the cluster's feature level, and is the newest until the proxy knows that.
std::string_view reported_redis_version(const ThreadState& state);

/// What the cluster has said about the key-value store for one command, if it has answered.
struct StoreFacts {
  std::optional<std::uint64_t> keys;  // below redis::kRedisLevel, in place of `databases`
  std::optional<statemachine::kv::KvDatabaseCounts> databases;
  std::optional<statemachine::kv::KvStatus> status;
  std::optional<redis::lua::ScriptUsage> scripts;
};

// These say which of the StoreFacts a command's reply has.
bool reports_keys(const CommandInfo& command, redis::Arguments arguments);
bool reports_scripts(const CommandInfo& command, redis::Arguments arguments);
bool reports_memory(const CommandInfo& command, redis::Arguments arguments);
/// Returns whether the command reports or resets the counts of the StoreHistory.
bool needs_removals(const CommandInfo& command, redis::Arguments arguments);

void write_info(ThreadState& state, redis::Arguments arguments, const StoreFacts& store, Nanos now,
                RespWriter& writer);

}  // namespace annulus::proxy
