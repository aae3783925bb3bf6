// Reads the arguments that count something, such as elements or keys.
#pragma once

#include <cstdint>
#include <string_view>

#include "services/redis/call.h"

namespace annulus::statemachine::kv::redis {

constexpr std::string_view kNegativeCountError = "ERR value is out of range, must be positive";
constexpr std::string_view kNoKeysCountedError = "ERR numkeys should be greater than 0";

/// Replies with `error` and returns false unless the argument is an integer of at least `minimum`,
/// which is not negative.
inline bool read_count(Call& call, std::size_t index, std::int64_t minimum, std::uint64_t& count,
                       std::string_view error) {
  std::int64_t value = 0;
  if (!parse_integer(call[index], value) || value < minimum) {
    call.error(error);
    return false;
  }
  count = static_cast<std::uint64_t>(value);
  return true;
}

}  // namespace annulus::statemachine::kv::redis
