// Tells what a command with keyspace events needs of the store's memory, so that a transaction is
// refused before it runs and never halfway.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

#include "services/redis/body.h"

namespace annulus::statemachine::kv::redis {

/// Returns the native request that a translated command executes, or nothing if it is wrong.
std::vector<std::byte> native_body_of(const ParsedBody& parsed);

/// Returns by how many bytes the events of the keys that a command names let the state grow at
/// most.
std::int64_t growth_of_events(const ParsedBody& parsed);

}  // namespace annulus::statemachine::kv::redis
