// The release of Redis whose commands the cluster has. Clients choose commands by it, so it rises
// only with the feature level.
#pragma once

#include <cstdint>
#include <string_view>

#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis {

constexpr std::uint16_t kRedis74Level = 5;

struct RedisVersion {
  std::string_view text;
  int number;  // one byte for each part
};

constexpr RedisVersion version_at(std::uint16_t feature_level) {
  if (feature_level >= kRedis74Level) return {"7.4.0", 0x070400};
  return feature_level >= kRedis72Level ? RedisVersion{"7.2.4", 0x070204}
                                        : RedisVersion{"7.0.15", 0x07000f};
}

/// Below kRedis74Level only proxies execute WAITAOF, so replicas must refuse it.
inline bool is_left_to_proxies(const CommandInfo& command, std::uint16_t feature_level) {
  return feature_level < kRedis74Level && command.name == "waitaof";
}

}  // namespace annulus::statemachine::kv::redis
