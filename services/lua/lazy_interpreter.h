// The Lua interpreter of one owner, which is created when the first script needs it. This header
// keeps those of Lua away from the rest of the service.
#pragma once

#include <array>
#include <cstdint>
#include <memory>

#include "consensus/rules.h"

namespace annulus::statemachine::kv::redis::lua {

class Interpreter;

class LazyInterpreter {
 public:
  LazyInterpreter();
  ~LazyInterpreter();

  Interpreter& get(consensus::Rules rules);

 private:
  /// One for each sandbox that feature levels have had. They cannot share compiled scripts.
  std::array<std::unique_ptr<Interpreter>, 4> interpreters_;
};

}  // namespace annulus::statemachine::kv::redis::lua
