// Shared by the files that read the arguments of Redis commands.
#pragma once

#include <string_view>

#include "statemachine/kv/kv_codec.h"

namespace annulus::proxy {

constexpr std::string_view kSyntaxError = "ERR syntax error";
constexpr std::string_view kNotInteger = "ERR value is not an integer or out of range";

inline statemachine::kv::Bytes bytes_of(std::string_view text) {
  return {reinterpret_cast<const std::byte*>(text.data()), text.size()};
}

}  // namespace annulus::proxy
