// Says which Redis commands can run on a state that is being loaded although their routes name all
// classes or an unbounded growth, and which classes they need before they begin.
#pragma once

#include "services/redis/body.h"
#include "services/redis/keyspace.h"
#include "services/redis/load_bounds.h"

namespace annulus::statemachine::kv::redis {

bool can_run_on_partial_state(const ParsedBody& parsed);
/// Requires all that such a command touches, apart from the keys of the commands that it calls.
void require_own_classes(const ParsedBody& parsed, Keyspace& keys, LoadBounds& bounds);
/// Requires the classes of a command's keys.
void require_keys(const CommandInfo& command, Arguments arguments, Keyspace& keys,
                  LoadBounds& bounds);

}  // namespace annulus::statemachine::kv::redis
