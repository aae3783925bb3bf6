// How commands name databases and the types of keys.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "services/kv/kv_codec.h"

namespace annulus::statemachine::kv::redis {

/// By KvType.
constexpr std::array<std::string_view, 6> kTypeNames = {"string", "list", "set",
                                                        "zset",   "hash", "stream"};

constexpr std::string_view kNoSuchDatabase = "ERR DB index is out of range";

/// Returns the error for the client, or nothing. After an error `database` is as it was.
std::string_view parse_database(std::string_view text, std::uint8_t& database);

}  // namespace annulus::statemachine::kv::redis
