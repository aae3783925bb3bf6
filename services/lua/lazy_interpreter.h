// The Lua interpreter of one owner, which is created when the first script needs it. This header
// keeps those of Lua away from the rest of the service.
#pragma once

#include <array>
#include <cstdint>
#include <memory>

namespace annulus::statemachine::kv::redis::lua {

class Interpreter;

class LazyInterpreter {
 public:
  LazyInterpreter();
  ~LazyInterpreter();

  Interpreter& get(std::uint16_t feature_level);

 private:
  /// One for each feature level. Their sandboxes differ, so they cannot share compiled scripts.
  std::array<std::unique_ptr<Interpreter>, 4> interpreters_;
};

}  // namespace annulus::statemachine::kv::redis::lua
