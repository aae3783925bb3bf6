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

/// With this flag a kClear without a KvScope empties all databases. It serves senders that have not
/// seen feature level 2 yet, which may be active by the time their command is executed. Replicas of
/// level 1 accept the flag on every op, and it has no effect on one that needs no memory.
constexpr std::uint8_t kClearsEveryDatabase = kUsesHeadroom;

constexpr std::string_view kNoSuchDatabase = "ERR DB index is out of range";

/// Returns the error for the client, or nothing. After an error `database` is as it was.
std::string_view parse_database(std::string_view text, std::uint8_t& database);

}  // namespace annulus::statemachine::kv::redis
