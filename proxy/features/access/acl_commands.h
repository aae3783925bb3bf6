// The subcommands of ACL.
#pragma once

#include "proxy/cluster/settings_sync.h"

namespace annulus::proxy {

/// Returns the change that ACL SETUSER or ACL DELUSER asks for, and nothing for other subcommands.
SettingsSync::Edit acl_edit(const CommandInfo& command, redis::Arguments arguments);

/// Answers the other subcommands.
void execute_acl_command(ThreadState& state, const CommandInfo& command, redis::Arguments arguments,
                         const Connection& caller, Nanos now, RespWriter& writer);

}  // namespace annulus::proxy
