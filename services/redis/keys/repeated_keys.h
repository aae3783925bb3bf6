// Bounds the commands that read a key once for each time that they name it, such as ZUNIONSTORE. A
// short command could otherwise read one large key for hours. The Executor calls it.
#pragma once

#include <cstdint>

#include "services/redis/call.h"

namespace annulus::statemachine::kv::redis {

/// A command may read each key four times. Further readings may have this many bytes together.
constexpr std::uint64_t kRepeatedBytesMax = std::uint64_t{64} << 20U;

/// Takes a command with kCombinesKeys. Replies with an error if it returns false.
bool accepts_repeated_keys(Call& call);

}  // namespace annulus::statemachine::kv::redis
