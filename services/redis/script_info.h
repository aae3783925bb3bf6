// INFO as a script sees it. It has only the fields that are the same on all replicas.
#pragma once

#include "services/redis/call.h"

namespace annulus::statemachine::kv::redis {

void info_in_script(Call& call);

}  // namespace annulus::statemachine::kv::redis
