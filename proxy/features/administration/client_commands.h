// The subcommands of CLIENT, which name, describe, unblock and close connections.
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "proxy/features/blocking/blocked_commands.h"

namespace annulus::proxy {

constexpr std::string_view kBadClientName =
    "ERR Client names cannot contain spaces, newlines or special characters.";
bool is_valid_client_name(std::string_view name);
/// Answers the subcommands that change no other connection, and so may be part of a transaction.
void execute_client_command(ConnectionTable& connections, const CommandInfo& command,
                            redis::Arguments arguments, Connection& caller, Nanos now,
                            RespWriter& writer);
void kill_clients(ConnectionTable& connections, redis::Arguments arguments,
                  const Connection& caller, Nanos now, RespWriter& writer);
void unblock_client(ConnectionTable& connections, const PerThread<BlockedCommands>& blocked,
                    redis::Arguments arguments, Nanos now, RespWriter& writer);

}  // namespace annulus::proxy
