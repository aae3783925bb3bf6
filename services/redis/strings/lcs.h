// LCS: the longest common subsequence of two strings. Its row is in strings.cc.
#pragma once

#include <cstdint>

#include "services/redis/call.h"

namespace annulus::statemachine::kv::redis {

constexpr std::uint64_t kLcsCellsMax = std::uint64_t{1} << 27U;

/// It takes time in proportion to the product of the lengths, and refuses a product above that
/// limit.
void lcs(Call& call);

}  // namespace annulus::statemachine::kv::redis
