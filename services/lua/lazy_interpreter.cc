#include "services/lua/lazy_interpreter.h"

#include <algorithm>

#include "services/lua/interpreter.h"
#include "services/redis/body.h"
#include "services/redis/version.h"

namespace annulus::statemachine::kv::redis::lua {

LazyInterpreter::LazyInterpreter() = default;
LazyInterpreter::~LazyInterpreter() = default;

Interpreter& LazyInterpreter::get(Rules rules) {
  const std::array changes = {rules.scripts_are_metered(), rules.has_redis_7_2(),
                              rules.has_redis_7_4()};
  std::unique_ptr<Interpreter>& interpreter = interpreters_.at(std::ranges::count(changes, true));
  if (interpreter == nullptr) interpreter = std::make_unique<Interpreter>(rules);
  return *interpreter;
}

}  // namespace annulus::statemachine::kv::redis::lua
