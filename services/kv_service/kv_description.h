// Names a command of the key-value service in logs, status reports and metrics.
#pragma once

#include <cstddef>
#include <span>
#include <string>

namespace annulus::statemachine::kv {

/// Returns a short printable text, such as "SORT", "EVAL of script SHA1" or "FCALL of function
/// NAME". It contains no keys and no values. `body` may be malformed.
std::string describe_command(std::span<const std::byte> body);

}  // namespace annulus::statemachine::kv
