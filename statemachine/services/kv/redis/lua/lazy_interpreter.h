// The Lua interpreter of one owner, which is created when the first script needs it. This header
// keeps those of Lua away from the rest of the service.
#pragma once

#include <memory>

namespace annulus::statemachine::kv::redis::lua {

class Interpreter;

class LazyInterpreter {
 public:
  LazyInterpreter();
  ~LazyInterpreter();

  Interpreter& get();

 private:
  std::unique_ptr<Interpreter> interpreter_;
};

}  // namespace annulus::statemachine::kv::redis::lua
