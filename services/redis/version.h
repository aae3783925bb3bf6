// The release of Redis whose commands the cluster has. Scripts see that of their feature level.
#pragma once

#include <cstdint>
#include <string_view>

#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis {

struct RedisVersion {
  std::string_view text;
  int number;  // one byte for each part
};

constexpr RedisVersion version_at(Rules rules) {
  if (rules.has_redis_7_4()) return {"7.4.0", 0x070400};
  return rules.has_redis_7_2() ? RedisVersion{"7.2.4", 0x070204} : RedisVersion{"7.0.15", 0x07000f};
}

constexpr RedisVersion kRedisVersion = version_at(Rules{});

/// Before Redis 7.4 only proxies executed WAITAOF, so replicas must refuse it.
inline bool is_left_to_proxies(const CommandInfo& command, Rules rules) {
  return !rules.has_redis_7_4() && command.name == "waitaof";
}

}  // namespace annulus::statemachine::kv::redis
