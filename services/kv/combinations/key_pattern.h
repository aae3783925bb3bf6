// Patterns that stand for many similar keys. As in a tag rule, a `*` matches any bytes, and nothing
// else is special.
#pragma once

#include <cstddef>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace annulus::statemachine::kv {

constexpr std::size_t kKeyPatternBytesMax = 96;
constexpr std::string_view kEveryKey = "*";

/// Replaces what looks like numbers and ids: "user:17:cart" becomes "user:*:cart". The pattern
/// always matches the name.
std::string pattern_of_key(std::string_view name);

/// Whether the first `bytes` of a pattern end with a separator, or before a number.
bool is_pattern_prefix(std::string_view pattern, std::size_t bytes);

/// The longest such prefix that `count` of the `sorted` patterns share. It is empty if they share
/// none. `count` is at least 2.
std::string longest_shared_prefix(std::span<const std::string> sorted, std::size_t count);

/// The patterns of the families that a pattern belongs to, the widest first: "app:jobs:mail" gives
/// "app:*" and "app:jobs:*". Other separators count only if no colon follows a word.
std::vector<std::string> families_of_pattern(std::string_view pattern);

/// Writes spaces, backslashes and unprintable bytes as \xNN.
std::string escape_pattern(std::string_view pattern);
std::string unescape_pattern(std::string_view text);

/// Returns an escaped pattern in single quotes. pattern_of_argument() restores the pattern, whether
/// or not a shell has removed the quotes.
std::string quote_pattern(std::string_view pattern);
std::string pattern_of_argument(std::string_view argument);

}  // namespace annulus::statemachine::kv
