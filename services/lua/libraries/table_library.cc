// The library `table`: Lua's own functions, with charges for their loops.
#include <algorithm>

#include "services/lua/libraries/library.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

std::int64_t check_length(lua_State* state) {
  luaL_checktype(state, 1, LUA_TTABLE);
  return static_cast<int>(lua_objlen(state, 1));
}

void charge_elements(std::int64_t count) {
  charge(4 + 2 * static_cast<std::uint64_t>(std::max<std::int64_t>(count, 0)));
}

int table_concat(lua_State* state) {
  const std::string_view separator = lua_isnoneornil(state, 2) ? "" : check_text(state, 2);
  const std::int64_t length = check_length(state);
  const std::int64_t last = luaL_optint(state, 4, static_cast<int>(length));
  TextBuilder result(state);
  for (std::int64_t i = luaL_optint(state, 3, 1); i <= last; ++i) {
    lua_rawgeti(state, 1, static_cast<int>(i));
    if (lua_isstring(state, -1) == 0) {
      fail(state, "invalid value (%s) at index %d in table for 'concat'", luaL_typename(state, -1),
           static_cast<int>(i));
    }
    charge(lua_type(state, -1) == LUA_TNUMBER ? 40 : 2);
    result.add(text_at(state, -1));
    lua_pop(state, 1);
    if (i != last) result.add(separator);
  }
  result.push();
  return 1;
}

/// For `insert` and `remove`, which move the elements behind a position if they are given one.
template <int kArgumentsWithPosition>
int table_shift(lua_State* state) {
  check_writable(state, 1);
  if (lua_gettop(state) >= kArgumentsWithPosition && lua_isnumber(state, 2) != 0) {
    charge_elements(check_length(state) - luaL_checkint(state, 2));
  }
  return call_original(state);
}

int table_visit_array(lua_State* state) {
  charge_elements(check_length(state));
  return call_original(state);
}

int table_visit_all(lua_State* state) {
  luaL_checktype(state, 1, LUA_TTABLE);
  for (lua_pushnil(state); lua_next(state, 1) != 0; lua_pop(state, 1)) charge(8);
  return call_original(state);
}

/// Its upvalue is the script's comparison function, or nil.
int compare_and_charge(lua_State* state) {
  charge_bytes(lua_type(state, 1) == LUA_TSTRING ? lua_objlen(state, 1) : 0);
  if (lua_isnil(state, lua_upvalueindex(1))) {
    lua_pushboolean(state, lua_lessthan(state, 1, 2));
    return 1;
  }
  lua_pushvalue(state, lua_upvalueindex(1));
  lua_insert(state, 1);
  lua_call(state, 2, 1);
  return 1;
}

int table_sort(lua_State* state) {
  check_writable(state, 1);
  lua_settop(state, 2);
  // The instructions of a function that is written in Lua are counted anyway.
  if (lua_isnil(state, 2) || lua_iscfunction(state, 2) != 0) {
    lua_pushcclosure(state, compare_and_charge, 1);
  }
  return call_original(state);
}

}  // namespace

void push_table_library(lua_State* state) {
  push_standard_library(state, luaopen_table);
  set_functions(state, {{"concat", table_concat}});
  wrap_function(state, "foreach", table_visit_all);
  wrap_function(state, "foreachi", table_visit_array);
  wrap_function(state, "insert", table_shift<3>);
  wrap_function(state, "maxn", table_visit_all);
  wrap_function(state, "remove", table_shift<2>);
  wrap_function(state, "sort", table_sort);
}

}  // namespace annulus::statemachine::kv::redis::lua
