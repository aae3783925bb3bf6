// The functions that a library's top-level code registers with `redis.register_function`.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "services/lua/core/api.h"

namespace annulus::statemachine::kv::redis::lua {

/// A flag's index is its bit in Function::flags, which is stored. The last three are about the
/// replicas and the cluster mode of Redis, and have no effect.
constexpr auto kFunctionFlagNames = std::to_array<std::string_view>(
    {"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"});

struct Function {
  bool only_reads() const { return (flags & 1U) != 0; }
  bool allows_oom() const { return (flags & 2U) != 0; }

  std::string name;
  std::optional<std::string> description;
  std::uint8_t flags = 0;
  /// Its place in Lua's registry, in the image of its library.
  int callback = LUA_NOREF;
};

struct FunctionRegistry {
  /// By the name in lower case, because FCALL ignores case.
  std::map<std::string, Function> by_name;
  /// Whether errors of the top-level code begin with Redis's words, as from feature level 4 on.
  bool has_errors_of_redis = false;
};

std::string in_lower_case(std::string_view name);

/// `redis.register_function`. It adds to Machine::registry().
int register_function(lua_State* state);

}  // namespace annulus::statemachine::kv::redis::lua
