// The command table (services/redis/command_table.h) as the proxy uses it. The rows
// of the proxy's own commands are in proxy_rows.cc beside it, and their ids in command_id.h.
#pragma once

#include <string>
#include <string_view>

#include "services/redis/command_id.h"
#include "services/redis/command_table.h"

namespace annulus::proxy {

namespace redis = statemachine::kv::redis;

using redis::all_commands;
using redis::CommandId;
using redis::CommandInfo;
using redis::equals_ignoring_case;
using redis::find_command;
using redis::find_subcommand;

/// Whether a command, which is no container, becomes a command of the cluster.
inline bool is_replicated(const CommandInfo& command) {
  return command.id == CommandId::kNone || command.has(redis::kOrdered);
}

/// Returns how many keys a read looks up, and 0 for other commands.
inline std::uint32_t count_lookups(const CommandInfo& command, std::size_t arguments) {
  if (!command.has(redis::kReads) || command.keys.first != 1) return 0;
  return command.keys.last < 0 ? static_cast<std::uint32_t>(arguments - 1) : 1;
}

/// Returns an argument as error replies show it.
inline std::string in_quotes(std::string_view argument) {
  return "'" + std::string(argument.substr(0, 128)) + "'";
}

}  // namespace annulus::proxy
