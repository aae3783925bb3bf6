#include "services/lua/lazy_interpreter.h"

#include <algorithm>

#include "services/lua/interpreter.h"
#include "services/redis/body.h"
#include "services/redis/version.h"

namespace annulus::statemachine::kv::redis::lua {

LazyInterpreter::LazyInterpreter() = default;
LazyInterpreter::~LazyInterpreter() = default;

Interpreter& LazyInterpreter::get(std::uint16_t feature_level) {
  const std::uint16_t level = std::clamp(feature_level, kRedisLevel, kRedis74Level);
  std::unique_ptr<Interpreter>& interpreter = interpreters_.at(level - kRedisLevel);
  if (interpreter == nullptr) interpreter = std::make_unique<Interpreter>(level);
  return *interpreter;
}

}  // namespace annulus::statemachine::kv::redis::lua
