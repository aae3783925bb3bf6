// Gives Lua's operator `^` the results of rounded_power(). The Lua library calls the C library's
// pow() for it, both in its compiler and in its interpreter, and has no hook there. So this
// replaces that one entry in the Lua library's table of imported functions. No other caller of
// pow() is affected, and the replacement passes on all calls from Lua states that are not a
// Machine's.
#pragma once

namespace annulus::statemachine::kv::redis::lua {

class Machine;

/// While it exists, `machine` pays for the operator on this thread, and no other state may run
/// there.
class PowerOperatorScope {
 public:
  explicit PowerOperatorScope(Machine& machine);
  PowerOperatorScope(const PowerOperatorScope&) = delete;
  PowerOperatorScope& operator=(const PowerOperatorScope&) = delete;
  ~PowerOperatorScope();
};

}  // namespace annulus::statemachine::kv::redis::lua
