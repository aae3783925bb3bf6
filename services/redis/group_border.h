// What a script may reach when the keys are divided among groups of replicas. The Executor ends a
// script that needs a key of another group, and its writes are undone.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis {

constexpr std::string_view kTagRemedy =
    "give these keys the same {tag} and pass one of them in KEYS, or keep them together with "
    "`annulus cluster tags add`";
constexpr std::string_view kSearchRemedy =
    "send that command outside the script, or search within one {tag}";

/// For a KEYS or SCAN whose pattern begins with plain text that has a hash tag, this returns a key
/// in the class of all that it can find. Any other command with kAnyKey needs every class.
std::optional<std::string_view> key_of_search(const CommandInfo& command, Arguments arguments);

/// The error for the script with the arguments `script`, which has asked for `wanted`.
std::string explain_border(Arguments script, std::string_view wanted, std::string_view remedy);

/// Returns "the key 'NAME'". The name is shortened if it is long, and is safe in an error line.
std::string describe_key(std::string_view name);

}  // namespace annulus::statemachine::kv::redis
