#include "services/lua/sandbox.h"

#include <array>
#include <cstdio>
#include <utility>

#include "services/lua/libraries/library.h"
#include "services/redis/version.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

int refuse_write(lua_State* state) { fail(state, "Attempt to modify a readonly table"); }

int refuse_unknown_global(lua_State* state) {
  if (lua_isstring(state, 2) == 0) fail(state, "The name of a global variable must be a string");
  charge_bytes(lua_objlen(state, 2));
  fail(state, "Script attempted to access nonexistent global variable '%s'",
       lua_tostring(state, 2));
}

/// Replaces the table at the top by a view: an empty table that reads from it, and refuses writes.
/// `getmetatable` gives the value at `shown_metatable` for it, or false if that is 0.
void make_view(lua_State* state, int shown_metatable = 0) {
  lua_newtable(state);
  lua_createtable(state, 0, 3);
  lua_pushvalue(state, -3);
  lua_setfield(state, -2, "__index");
  set_functions(state, {{"__newindex", refuse_write}});
  shown_metatable == 0 ? lua_pushboolean(state, 0) : lua_pushvalue(state, shown_metatable);
  lua_setfield(state, -2, "__metatable");
  lua_setmetatable(state, -2);
  lua_replace(state, -2);
}

/// If the first argument is a view, this replaces it by the table behind it.
void look_behind_view(lua_State* state) {
  luaL_checktype(state, 1, LUA_TTABLE);
  if (Machine::running().is_sealed(lua_topointer(state, 1)) &&
      luaL_getmetafield(state, 1, "__index") != 0) {
    lua_replace(state, 1);
  }
}

int base_next(lua_State* state) {
  look_behind_view(state);
  lua_settop(state, 2);
  if (lua_next(state, 1) != 0) return 2;
  lua_pushnil(state);
  return 1;
}

int base_pairs(lua_State* state) {
  luaL_checktype(state, 1, LUA_TTABLE);
  lua_pushvalue(state, lua_upvalueindex(1));
  lua_pushvalue(state, 1);
  lua_pushnil(state);
  return 3;
}

int base_rawget(lua_State* state) {
  look_behind_view(state);
  return call_original(state);
}

int base_write(lua_State* state) {
  check_writable(state, 1);
  return call_original(state);
}

int base_assert(lua_State* state) {
  const bool copies_message = lua_toboolean(state, 1) == 0 && lua_type(state, 2) == LUA_TSTRING;
  if (copies_message) charge_bytes(lua_objlen(state, 2));
  return call_original(state);
}

int base_tostring(lua_State* state) {
  luaL_checkany(state, 1);
  push_description(state, 1);
  return 1;
}

/// Lua's own overflows an integer for a wide range (CVE-2025-46817).
int base_unpack(lua_State* state) {
  luaL_checktype(state, 1, LUA_TTABLE);
  const std::int64_t first = luaL_optint(state, 2, 1);
  const std::int64_t last = luaL_optint(state, 3, static_cast<int>(lua_objlen(state, 1)));
  if (first > last) return 0;
  const std::int64_t count = last - first + 1;
  if (count > LUAI_MAXCSTACK || lua_checkstack(state, static_cast<int>(count)) == 0) {
    fail(state, "too many results to unpack");
  }
  charge(static_cast<std::uint64_t>(count));
  for (std::int64_t i = first; i <= last; ++i) lua_rawgeti(state, 1, static_cast<int>(i));
  return static_cast<int>(count);
}

/// As in Redis, the error of a command is returned as its text.
int base_pcall(lua_State* state) {
  constexpr std::uint64_t kErrorPrice = 100;
  luaL_checkany(state, 1);
  const bool succeeded = lua_pcall(state, lua_gettop(state) - 1, LUA_MULTRET, 0) == 0;
  if (!succeeded) charge(kErrorPrice);
  if (!succeeded && lua_istable(state, 1)) {
    lua_getfield(state, 1, "err");
    lua_isstring(state, 2) != 0 ? lua_replace(state, 1) : lua_settop(state, 1);
  }
  luaL_checkstack(state, 1, "too many results");
  lua_pushboolean(state, succeeded ? 1 : 0);
  lua_insert(state, 1);
  return lua_gettop(state);
}

int return_loaded(lua_State* state, std::string_view source, const char* name) {
  constexpr std::uint64_t kPricePerByte = 8;
  charge(kPricePerByte * (source.size() + std::string_view(name).size()));
  if (load_source(state, source, name)) return 1;
  lua_pushnil(state);
  lua_insert(state, -2);
  return 2;
}

int base_loadstring(lua_State* state) {
  const std::string_view source = check_text(state, 1);
  return return_loaded(state, source, luaL_optstring(state, 2, source.data()));
}

int base_load(lua_State* state) {
  luaL_checktype(state, 1, LUA_TFUNCTION);
  const char* const name = luaL_optstring(state, 2, "=(load)");
  TextBuilder source(state);
  for (bool has_more = true; has_more; lua_pop(state, 1)) {
    lua_pushvalue(state, 1);
    lua_call(state, 0, 1);
    if (!lua_isnil(state, -1) && lua_isstring(state, -1) == 0) {
      fail(state, "reader function must return a string");
    }
    const std::string_view piece = text_at(state, -1);
    source.add(piece);
    has_more = !piece.empty();
  }
  source.push();
  return return_loaded(state, text_at(state, -1), name);
}

void push_base_library(lua_State* state) {
  push_standard_library(state, luaopen_base);
  for (const char* name : {"collectgarbage", "dofile", "gcinfo", "loadfile", "newproxy", "print"}) {
    lua_pushnil(state);
    lua_setfield(state, -2, name);
  }
  set_functions(state, {{"load", base_load},
                        {"loadstring", base_loadstring},
                        {"next", base_next},
                        {"pcall", base_pcall},
                        {"tostring", base_tostring},
                        {"unpack", base_unpack}});
  lua_getfield(state, -1, "next");
  lua_pushcclosure(state, base_pairs, 1);
  lua_setfield(state, -2, "pairs");
  wrap_function(state, "assert", base_assert);
  wrap_function(state, "rawget", base_rawget);
  wrap_function(state, "rawset", base_write);
  wrap_function(state, "setmetatable", base_write);
  wrap_function(state, "error", charge_arguments_and_results);
  wrap_function(state, "tonumber", charge_arguments_and_results);
}

/// os.clock() always returns 0, because all replicas must get the same result.
int os_clock(lua_State* state) {
  lua_pushnumber(state, 0);
  return 1;
}

/// The methods of strings come from the library itself, which scripts must not reach.
void hide_string_metatable(lua_State* state, int globals) {
  lua_pushliteral(state, "");
  lua_getmetatable(state, -1);
  lua_createtable(state, 0, 1);
  lua_getfield(state, globals, "string");
  lua_setfield(state, -2, "__index");
  make_view(state);
  lua_setfield(state, -2, "__metatable");
  lua_pop(state, 2);
}

}  // namespace

void open_sandbox(lua_State* state, Rules rules) {
  if (Machine::running().pricing() == Pricing::kMetered) {
    // Every run would copy the garbage that tables leave when they grow, and would rebuild a full
    // table of globals for KEYS and ARGV.
    resize_string_table(state, 512);
    lua_createtable(state, 0, 64);
    lua_replace(state, LUA_GLOBALSINDEX);
  }
  push_base_library(state);
  const int globals = lua_gettop(state);
  for (const auto& [name, push] :
       {std::pair{"string", &push_string_library}, std::pair{"table", &push_table_library},
        std::pair{"math", &push_math_library}, std::pair{"bit", &push_bit_library},
        std::pair{"struct", &push_struct_library}, std::pair{"cjson", &push_json_library},
        std::pair{"cmsgpack", &push_msgpack_library}}) {
    push(state);
    make_view(state);
    lua_setfield(state, globals, name);
  }
  push_redis_library(state, rules);
  make_view(state);
  if (rules.has_redis_7_2()) {
    lua_pushvalue(state, -1);
    lua_setfield(state, globals, "server");
  }
  lua_setfield(state, globals, "redis");
  if (rules.has_redis_7_4()) {
    lua_createtable(state, 0, 1);
    set_functions(state, {{"clock", os_clock}});
    make_view(state);
    lua_setfield(state, globals, "os");
  }
  lua_getfield(state, globals, "coroutine");
  make_view(state);
  lua_setfield(state, globals, "coroutine");
  hide_string_metatable(state, globals);

  lua_createtable(state, 0, 1);
  set_functions(state, {{"__index", refuse_unknown_global}});
  lua_pushvalue(state, -1);
  lua_setmetatable(state, globals);
  make_view(state);
  lua_pushvalue(state, globals);
  make_view(state, globals + 1);
  lua_pushvalue(state, -1);
  lua_setfield(state, globals, "_G");
  lua_replace(state, LUA_GLOBALSINDEX);
  lua_settop(state, globals);
  Machine::running().seal();
}

bool load_source(lua_State* state, std::string_view source, const char* name) {
  if (source.size() > kScriptBytesMax) {
    lua_pushfstring(state, "the text is longer than %d bytes", static_cast<int>(kScriptBytesMax));
    return false;
  }
  if (source.starts_with(LUA_SIGNATURE[0])) {
    lua_pushliteral(state, "bytecode is not accepted; send the source text");
    return false;
  }
  return luaL_loadbuffer(state, source.data(), source.size(), name) == 0;
}

void push_description(lua_State* state, int index) {
  constexpr std::uint64_t kFormatPrice = 40;
  if (luaL_callmeta(state, index, "__tostring") != 0) return;
  const int type = lua_type(state, index);
  if (type != LUA_TSTRING) charge(kFormatPrice);
  if (type == LUA_TSTRING || type == LUA_TNUMBER) {
    lua_pushvalue(state, index);
    lua_tostring(state, -1);
  } else if (type == LUA_TNIL) {
    lua_pushliteral(state, "nil");
  } else if (type == LUA_TBOOLEAN) {
    lua_pushstring(state, lua_toboolean(state, index) != 0 ? "true" : "false");
  } else if (type == LUA_TLIGHTUSERDATA) {
    lua_pushliteral(state, "userdata: (nil)");  // The only one is cjson.null.
  } else {
    std::array<char, 32> text{};
    std::snprintf(text.data(), text.size(), "%s: 0x%08x", lua_typename(state, type),
                  Heap::offset_of(lua_topointer(state, index)));
    lua_pushstring(state, text.data());
  }
}

}  // namespace annulus::statemachine::kv::redis::lua
