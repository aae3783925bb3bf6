// While a cluster follows a source, only the source may decide that a key has expired, because a
// write that prolongs the key may still be on its way. So every expiry time in the cluster is held
// back by a constant, the source's DEL removes the key, and the cut-over subtracts the constant.
// The expiry times of hash fields are also held back, and the source removes fields with HDEL.
#pragma once

#include <algorithm>
#include <cstdint>

#include "services/kv/kv_codec.h"

namespace annulus::tools {

/// This is about 317,000 years. The source's own times must be below it, so that a time tells
/// whether it is held.
constexpr std::int64_t kExpiryHoldMs = 10'000'000'000'000'000;
static_assert(2 * kExpiryHoldMs < statemachine::kv::kTimeMax);

/// `time_ms` is below kExpiryHoldMs.
constexpr std::int64_t held_expiry(std::int64_t time_ms) {
  return std::max<std::int64_t>(time_ms, 0) + kExpiryHoldMs;
}

}  // namespace annulus::tools
