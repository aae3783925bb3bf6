#include "services/lua/lazy_interpreter.h"

#include "services/lua/interpreter.h"

namespace annulus::statemachine::kv::redis::lua {

LazyInterpreter::LazyInterpreter() = default;
LazyInterpreter::~LazyInterpreter() = default;

Interpreter& LazyInterpreter::get(std::uint16_t feature_level) {
  const Pricing pricing = feature_level < kMeteredLevel ? Pricing::kLevel2 : Pricing::kMetered;
  std::unique_ptr<Interpreter>& interpreter = interpreters_[static_cast<std::size_t>(pricing)];
  if (interpreter == nullptr) interpreter = std::make_unique<Interpreter>(pricing);
  return *interpreter;
}

}  // namespace annulus::statemachine::kv::redis::lua
