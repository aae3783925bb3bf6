// The body of a Redis command, for tests that give batches to an engine.
#pragma once

#include <string_view>
#include <vector>

#include "services/redis/body.h"
#include "tests/support/test_batches.h"

namespace annulus::statemachine {

inline Bytes redis_body(const std::vector<std::string_view>& words) {
  Bytes body(kv::redis::body_bytes(words));
  kv::redis::encode({}, words, body);
  return body;
}

}  // namespace annulus::statemachine
