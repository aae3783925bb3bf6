// The library `cjson` and its settings. They are in the heap, so they last for one script.
#include <array>
#include <new>

#include "services/lua/libraries/json.h"
#include "services/lua/libraries/library.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

JsonOptions& json_options(lua_State* state) {
  return *static_cast<JsonOptions*>(lua_touserdata(state, lua_upvalueindex(1)));
}

int json_encode(lua_State* state) {
  luaL_argcheck(state, lua_gettop(state) == 1, 1, "expected 1 argument");
  encode_json(state, json_options(state));
  return 1;
}

int json_decode(lua_State* state) {
  luaL_argcheck(state, lua_gettop(state) == 1, 1, "expected 1 argument");
  decode_json(state, json_options(state), check_text(state, 1));
  return 1;
}

void expect_settings(lua_State* state, int count) {
  luaL_argcheck(state, lua_gettop(state) <= count, count + 1, "found too many arguments");
  lua_settop(state, count);
}

// These two change a setting unless the argument is nil, and push its value.
void exchange_integer(lua_State* state, int argument, int& setting, int lowest, int highest) {
  const int value = luaL_optint(state, argument, setting);
  if (value < lowest || value > highest) {
    luaL_argerror(state, 1,
                  lua_pushfstring(state, "expected integer between %d and %d", lowest, highest));
  }
  setting = value;
  lua_pushinteger(state, setting);
}

void exchange_switch(lua_State* state, int argument, int& setting, bool allows_null = false) {
  const std::array<const char*, 4> names = {"off", "on", allows_null ? "null" : nullptr, nullptr};
  if (lua_isboolean(state, argument)) {
    setting = lua_toboolean(state, argument);
  } else if (!lua_isnil(state, argument)) {
    setting = luaL_checkoption(state, argument, nullptr, names.data());
  }
  setting > 1 ? lua_pushliteral(state, "null") : lua_pushboolean(state, setting);
}

template <int JsonOptions::*kSetting, int kHighest>
int json_set_integer(lua_State* state) {
  expect_settings(state, 1);
  exchange_integer(state, 1, json_options(state).*kSetting, 1, kHighest);
  return 1;
}

template <int JsonOptions::*kSetting, bool kAllowsNull = false>
int json_set_switch(lua_State* state) {
  expect_settings(state, 1);
  exchange_switch(state, 1, json_options(state).*kSetting, kAllowsNull);
  return 1;
}

int json_set_sparse(lua_State* state) {
  expect_settings(state, 3);
  JsonOptions& options = json_options(state);
  exchange_switch(state, 1, options.sparse_as_object);
  exchange_integer(state, 2, options.sparse_ratio, 0, INT32_MAX);
  exchange_integer(state, 3, options.sparse_safe, 0, INT32_MAX);
  return 3;
}

int json_new(lua_State* state) {
  push_json_library(state);
  return 1;
}

constexpr auto kJsonFunctions = std::to_array<luaL_Reg>({
    {"decode", json_decode},
    {"decode_invalid_numbers", json_set_switch<&JsonOptions::decodes_invalid_numbers>},
    {"decode_max_depth", json_set_integer<&JsonOptions::decode_depth_max, INT32_MAX>},
    {"encode", json_encode},
    {"encode_invalid_numbers", json_set_switch<&JsonOptions::encodes_invalid_numbers, true>},
    {"encode_keep_buffer", json_set_switch<&JsonOptions::keeps_buffer>},
    {"encode_max_depth", json_set_integer<&JsonOptions::encode_depth_max, INT32_MAX>},
    {"encode_number_precision", json_set_integer<&JsonOptions::precision, 14>},
    {"encode_sparse_array", json_set_sparse},
    {"new", json_new},
});

}  // namespace

void push_json_library(lua_State* state) {
  lua_createtable(state, 0, 16);
  new (lua_newuserdata(state, sizeof(JsonOptions))) JsonOptions;
  for (const luaL_Reg& function : kJsonFunctions) {
    lua_pushvalue(state, -1);
    lua_pushcclosure(state, function.func, 1);
    lua_setfield(state, -3, function.name);
  }
  lua_pop(state, 1);
  lua_pushlightuserdata(state, nullptr);
  lua_setfield(state, -2, "null");
  lua_pushliteral(state, "cjson");
  lua_setfield(state, -2, "_NAME");
  lua_pushliteral(state, "2.1.0");
  lua_setfield(state, -2, "_VERSION");
}

}  // namespace annulus::statemachine::kv::redis::lua
