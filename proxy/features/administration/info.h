// INFO: what the proxy says of itself and of the cluster, in the fields that Redis' tools read.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "proxy/features/tracking/tracking.h"
#include "proxy/state/thread_state.h"
#include "services/lua/script_usage.h"

namespace annulus::proxy {

/// What the cluster has said about the key-value store for one command, if it has answered.
struct StoreFacts {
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

void write_info(ConnectionTable& connections, const PerThread<Tracking>& tracking,
                redis::Arguments arguments, const StoreFacts& store, Nanos now, RespWriter& writer);

}  // namespace annulus::proxy
