// The sizes in the arguments of CONFIG SET.
#pragma once

#include <cstdint>
#include <string_view>

namespace annulus::proxy {

/// Parses a size as Redis writes it: "1000", "64mb" or "1G".
bool parse_memory_value(std::string_view text, std::int64_t& bytes);

}  // namespace annulus::proxy
