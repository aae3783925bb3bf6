#include "services/lua/function_registry.h"

#include <algorithm>

#include "services/lua/conversions.h"
#include "services/lua/libraries/library.h"
#include "services/lua/shebang.h"
#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

/// A Function without destructors, which may be held while Lua is called.
struct Registration {
  std::optional<std::string_view> name;
  std::optional<std::string_view> description;
  std::uint8_t flags = 0;
  int callback = LUA_NOREF;
};

void require(lua_State* state, bool condition, std::string_view error) {
  if (condition) return;
  push_error(state, error);
  lua_error(state);
}

/// Reads the table at the top.
std::uint8_t read_function_flags(lua_State* state) {
  require(state, lua_istable(state, -1),
          "ERR flags argument to redis.register_function must be a table representing function "
          "flags");
  unsigned flags = 0;
  for (int i = 1; lua_rawgeti(state, -1, i), !lua_isnil(state, -1); ++i, lua_pop(state, 1)) {
    charge(8);
    const std::string_view flag = text_at(state, -1);
    const auto found = std::ranges::find_if(kFunctionFlagNames, [flag](std::string_view name) {
      return equals_ignoring_case(flag, name);
    });
    require(state, found != kFunctionFlagNames.end(), "ERR unknown flag given");
    flags |= 1U << (found - kFunctionFlagNames.begin());
  }
  lua_pop(state, 1);
  return static_cast<std::uint8_t>(flags);
}

/// Reads the value at the top.
void read_named_argument(lua_State* state, std::string_view key, Registration& registration) {
  if (equals_ignoring_case(key, "function_name")) {
    require(state, lua_isstring(state, -1) != 0,
            "ERR function_name argument given to redis.register_function must be a string");
    registration.name = text_at(state, -1);
  } else if (equals_ignoring_case(key, "description")) {
    require(state, lua_isstring(state, -1) != 0,
            "ERR description argument given to redis.register_function must be a string");
    registration.description = text_at(state, -1);
  } else if (equals_ignoring_case(key, "callback")) {
    require(state, lua_isfunction(state, -1),
            "ERR callback argument given to redis.register_function must be a function");
    lua_pushvalue(state, -1);
    registration.callback = luaL_ref(state, LUA_REGISTRYINDEX);
  } else {
    require(state, equals_ignoring_case(key, "flags"),
            "ERR unknown argument given to redis.register_function");
    registration.flags = read_function_flags(state);
  }
}

Registration read_named_arguments(lua_State* state) {
  require(state, lua_istable(state, 1),
          "ERR calling redis.register_function with a single argument is only applicable to Lua "
          "table (representing named arguments).");
  Registration registration;
  for (lua_pushnil(state); lua_next(state, 1) != 0; lua_pop(state, 1)) {
    charge(8);
    require(state, lua_type(state, -2) == LUA_TSTRING,
            "ERR named argument key given to redis.register_function is not a string");
    read_named_argument(state, text_at(state, -2), registration);
  }
  require(state, registration.name.has_value(),
          "ERR redis.register_function must get a function name argument");
  require(state, registration.callback != LUA_NOREF,
          "ERR redis.register_function must get a callback argument");
  return registration;
}

Registration read_positional_arguments(lua_State* state) {
  require(state, lua_gettop(state) == 2,
          "ERR wrong number of arguments to redis.register_function");
  require(state, lua_isstring(state, 1) != 0,
          "ERR first argument to redis.register_function must be a string");
  require(state, lua_isfunction(state, 2),
          "ERR second argument to redis.register_function must be a function");
  return {.name = text_at(state, 1), .callback = luaL_ref(state, LUA_REGISTRYINDEX)};
}

/// Returns an error's text, or nothing. It does not call Lua.
std::string_view add_function(FunctionRegistry& registry, const Registration& registration) {
  const std::string_view name = *registration.name;
  if (const std::string_view error = name_error(name); !error.empty()) return error;
  const auto [place, is_new] = registry.by_name.try_emplace(in_lower_case(name));
  if (!is_new) return "ERR Function already exists in the library";
  place->second = {std::string(name), std::optional<std::string>(registration.description),
                   registration.flags, registration.callback};
  return {};
}

}  // namespace

std::string in_lower_case(std::string_view name) {
  std::string lower(name);
  for (char& letter : lower) {
    if (letter >= 'A' && letter <= 'Z') letter = static_cast<char>(letter - 'A' + 'a');
  }
  return lower;
}

int register_function(lua_State* state) {
  // The registry is outside the heap, so the price is what bounds its size.
  constexpr std::uint64_t kFunctionPrice = 1'000;
  constexpr std::uint64_t kDescriptionPricePerByte = 4;
  FunctionRegistry* const registry = Machine::running().registry();
  require(state, registry != nullptr,
          "ERR redis.register_function can only be called on FUNCTION LOAD command");
  charge(kFunctionPrice);
  const Registration registration =
      lua_gettop(state) == 1 ? read_named_arguments(state) : read_positional_arguments(state);
  charge(kDescriptionPricePerByte * registration.description.value_or("").size());
  const std::string_view error = add_function(*registry, registration);
  require(state, error.empty(), error);
  return 0;
}

}  // namespace annulus::statemachine::kv::redis::lua
