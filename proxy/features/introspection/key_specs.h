// Tells clients where a command's keys are, and what it does with them.
#pragma once

#include "proxy/protocol/commands/command_table.h"
#include "proxy/protocol/resp/resp_writer.h"

namespace annulus::proxy {

/// A shard channel counts as a key here, because clients route by it.
redis::KeyRange reported_key_range(const CommandInfo& command);
/// Whether that range does not cover all keys.
bool has_movable_keys(const CommandInfo& command);

/// Writes one specification for each key in the command's syntax, in that order.
void write_key_specs(const CommandInfo& command, RespWriter& writer);
/// Answers COMMAND GETKEYS or GETKEYSANDFLAGS for the command in `arguments`.
void write_keys_of(redis::Arguments arguments, bool with_flags, RespWriter& writer);

}  // namespace annulus::proxy
