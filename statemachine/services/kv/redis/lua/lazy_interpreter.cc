#include "statemachine/services/kv/redis/lua/lazy_interpreter.h"

#include "statemachine/services/kv/redis/lua/interpreter.h"

namespace annulus::statemachine::kv::redis::lua {

LazyInterpreter::LazyInterpreter() = default;
LazyInterpreter::~LazyInterpreter() = default;

Interpreter& LazyInterpreter::get() {
  if (interpreter_ == nullptr) interpreter_ = std::make_unique<Interpreter>();
  return *interpreter_;
}

}  // namespace annulus::statemachine::kv::redis::lua
