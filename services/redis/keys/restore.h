// Lets a proxy send RESTORE with a hash whose fields expire. Earlier releases route such a command
// as one that does not grow, and the route of a body must be the same in every release. So proxies
// send it under another name. A script has no need for that, because its own route counts.
#pragma once

#include <string_view>

#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis {

/// `command` is RESTORE or one of its variants. Returns nothing if it can keep its name.
std::string_view name_for_timed_restore(const CommandInfo& command, Arguments arguments);

}  // namespace annulus::statemachine::kv::redis
