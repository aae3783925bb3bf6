// All Redis commands, gathered from the files of their families, and found by name.
#pragma once

#include <span>
#include <string_view>

#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis {

/// Subcommands are rows of their own.
std::span<const CommandInfo* const> all_commands();

/// The command of that name in any case, or null. It finds no subcommand.
const CommandInfo* find_command(std::string_view name);
const CommandInfo* find_subcommand(const CommandInfo& container, std::string_view name);
/// The command or subcommand that the arguments name, or null. It does not check the arity.
const CommandInfo* find_command(Arguments arguments);

/// Whether it is DUMP.BEGIN, DUMP.NEXT or DUMP.END.
inline bool is_snapshot_command(const CommandInfo& command) {
  return command.has(kNotInMulti) && command.name.starts_with("dump.");
}

}  // namespace annulus::statemachine::kv::redis
