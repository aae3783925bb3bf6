// What a script may reach when the keys are divided among groups of replicas. The Executor ends a
// script that needs a key of another group, and its writes are undone.
#pragma once

#include <string>
#include <string_view>

#include "services/redis/command.h"
#include "services/redis/keyspace.h"

namespace annulus::statemachine::kv::redis {

/// Whether the command is a KEYS or a SCAN that could miss keys, because they lie outside the
/// classes of `keys`. It cannot if its pattern begins with plain text that has a local hash tag.
bool searches_other_classes(const Keyspace& keys, const CommandInfo& command, Arguments arguments);

/// The error for the script with the arguments `script`, which has asked for `wanted`.
std::string explain_border(Arguments script, std::string_view wanted);

/// Returns "the key 'NAME'". The name is shortened if it is long, and is safe in an error line.
std::string describe_key(std::string_view name);

}  // namespace annulus::statemachine::kv::redis
