// LCS: the longest common subsequence of two strings. Its row is in strings.cc.
#pragma once

#include "statemachine/services/kv/redis/call.h"

namespace annulus::statemachine::kv::redis {

/// It takes time in proportion to the product of the lengths, and refuses a product above 2^27.
void lcs(Call& call);

}  // namespace annulus::statemachine::kv::redis
