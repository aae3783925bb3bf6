// COMMAND, its subcommands, and HELP: the command table as Redis reports its own.
#pragma once

#include <string_view>

#include "proxy/protocol/commands/command_table.h"
#include "proxy/protocol/resp/resp_writer.h"

namespace annulus::proxy {

/// Answers COMMAND and its subcommands from the command table.
void command_introspection(const CommandInfo& command, redis::Arguments arguments,
                           RespWriter& writer);
/// Answers the HELP of a command with subcommands.
void command_help(std::string_view container, RespWriter& writer);

}  // namespace annulus::proxy
