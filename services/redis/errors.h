// The texts of errors that many commands have.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "services/kv/kv_key_space.h"

namespace annulus::statemachine::kv::redis {

constexpr std::string_view kSyntaxError = "ERR syntax error";
constexpr std::string_view kNotInteger = "ERR value is not an integer or out of range";
constexpr std::string_view kNotFloat = "ERR value is not a valid float";
constexpr std::string_view kNoSuchKey = "ERR no such key";
constexpr std::string_view kWrongTypeError =
    "WRONGTYPE Operation against a key holding the wrong kind of value";
constexpr std::string_view kWrongClockError =
    "ERR the cluster's clock disagrees with those of its machines, so the key would expire at the "
    "wrong time; check the machines' clocks, then run CONFIG SET cluster-time now";

inline std::string long_key_error(std::uint8_t space, std::string_view name) {
  const bool has_mark = needs_mark(space, name);
  return "ERR key is too long: " + std::to_string(name.size()) + " bytes, at most " +
         std::to_string(kKeyBytesMax - (has_mark ? kMarkedPrefixBytes : 0)) +
         (space == 0 ? "" : " outside database 0");
}

}  // namespace annulus::statemachine::kv::redis
