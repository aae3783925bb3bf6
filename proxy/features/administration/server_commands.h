// The commands with which tools administer and monitor a server, such as SLOWLOG and CONFIG SET.
// They concern all threads of the proxy. LocalCommands calls them.
#pragma once

#include "proxy/connections/connection_table.h"

namespace annulus::proxy {

/// Answers a command with CommandId::kServer whose arity was checked.
void execute_server_command(ConnectionTable& connections, const CommandInfo& command,
                            redis::Arguments arguments, Nanos now, RespWriter& writer);
/// Answers a CONFIG SET that changes nothing in the cluster.
void config_set(ConnectionTable& connections, redis::Arguments arguments, Nanos now,
                RespWriter& writer);

}  // namespace annulus::proxy
