// BITFIELD and BITFIELD_RO, which treat runs of bits in a string as integers. Their rows are in
// bits.cc.
#pragma once

#include <cstdint>
#include <string_view>

#include "services/redis/call.h"

namespace annulus::statemachine::kv::redis {

/// Offsets from here on are an error in Redis, too.
constexpr std::int64_t kBitsOfRedis = std::int64_t{1} << 32;
constexpr std::string_view kBadBitOffset = "ERR bit offset is not an integer or out of range";

void bitfield(Call& call);
std::uint32_t bitfield_growth(Arguments arguments);
KeyRights bitfield_rights(Arguments arguments);

}  // namespace annulus::statemachine::kv::redis
