// How a sender repeats an XREADGROUP whose pending entries did not fit into the store. A replica
// cannot deliver a part by itself, because a replay of the command would not know the memory limit.
#pragma once

#include <string>
#include <vector>

#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis {

/// Whether this is an XREADGROUP that may ask for more entries than the headroom can record.
bool may_deliver_too_much(const CommandInfo& command, Arguments arguments);

/// Returns the command with a smaller COUNT, or nothing unless it is an XREADGROUP whose COUNT can
/// be lowered.
std::vector<std::string> with_smaller_count(const CommandInfo& command, Arguments arguments);

}  // namespace annulus::statemachine::kv::redis
