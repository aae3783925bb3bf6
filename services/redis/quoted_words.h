// Splits a line into words as Redis does for an inline command, and for the first line of a script.
#pragma once

#include <string_view>
#include <vector>

namespace annulus::statemachine::kv::redis {

/// Appends the words without their quotes and escapes. They lie in `out`, which has room for the
/// whole line. Returns false if the quotes are not balanced.
bool split_quoted_words(std::string_view line, char* out, std::vector<std::string_view>& words);

}  // namespace annulus::statemachine::kv::redis
