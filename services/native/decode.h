// Checks and reads the body of a native command, which may come from anyone.
#pragma once

#include "services/kv/kv_command.h"

namespace annulus::statemachine::kv {

/// Fills all of `command` and returns kOk, or returns kMalformed or kTooLarge.
CommandStatus decode(Bytes body, KvCommand& command,
                     std::uint32_t value_bytes_max = kValueBytesMax);

/// The most that a command can add to the counted weight of any state. The result for the newest
/// level is also a bound at every other.
std::uint32_t growth_of(const KvCommand& command, Rules rules = {consensus::kNewestLevel},
                        std::uint32_t value_bytes_max = kValueBytesMax);

}  // namespace annulus::statemachine::kv
