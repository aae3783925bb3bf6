#include "services/lua/conversions.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <cstdlib>

#include "services/lua/libraries/library.h"
#include "services/redis/numbers.h"

// NOLINTBEGIN(misc-no-recursion)
namespace annulus::statemachine::kv::redis::lua {
namespace {

/// Replaces the value at the top by a table that has it as its only field.
void wrap_in_field(lua_State* state, const char* name) {
  lua_createtable(state, 0, 1);
  lua_insert(state, -2);
  lua_setfield(state, -2, name);
}

void push_aggregate(lua_State* state, char type, int count, std::string_view& resp) {
  lua_createtable(state, type == '*' ? count : 0, 0);
  for (int i = 1; i <= count; ++i) {
    push_reply(state, resp);
    if (type == '*') {
      lua_rawseti(state, -2, i);
      continue;
    }
    type == '%' ? push_reply(state, resp) : lua_pushboolean(state, 1);
    lua_rawset(state, -3);
  }
  if (type != '*') wrap_in_field(state, type == '%' ? "map" : "set");
}

void push_bulk(lua_State* state, char type, std::string_view text) {
  if (type == '$') return push_text(state, text);
  push_text(state, text.substr(4));
  wrap_in_field(state, "string");
  push_text(state, text.substr(0, 3));
  lua_setfield(state, -2, "format");
  wrap_in_field(state, "verbatim_string");
}

class ReplyWriter {
 public:
  ReplyWriter(lua_State* state, bool script_has_resp3, Output& reply)
      : state_(state), script_has_resp3_(script_has_resp3), reply_(reply) {}

  /// `index` is positive.
  void write(int index, int depth) {
    charge(4);
    if (reply_.overflowed()) return;
    if (depth > kNestingMax || lua_checkstack(state_, 8) == 0) {
      return reply_.error("ERR reached lua stack limit");
    }
    const int type = lua_type(state_, index);
    if (type == LUA_TSTRING) return reply_.bulk(text_at(state_, index));
    if (type == LUA_TNUMBER) return reply_.integer(to_integer(lua_tonumber(state_, index)));
    if (type == LUA_TBOOLEAN) return write_boolean(lua_toboolean(state_, index) != 0);
    if (type != LUA_TTABLE) return reply_.null();
    const int top = lua_gettop(state_);
    write_table(index, depth + 1);
    lua_settop(state_, top);
  }

 private:
  /// Pushes the field if it has this type.
  bool push_field(int table, const char* name, int type) {
    lua_pushstring(state_, name);
    lua_rawget(state_, table);
    if (lua_type(state_, -1) == type) return true;
    lua_pop(state_, 1);
    return false;
  }

  void write_boolean(bool value) {
    if (script_has_resp3_ && reply_.resp3()) return reply_.raw(value ? "#t\r\n" : "#f\r\n");
    value || script_has_resp3_ ? reply_.integer(value ? 1 : 0) : reply_.null();
  }

  void write_table(int table, int depth) {
    charge(16);
    const int field = lua_gettop(state_) + 1;
    if (push_field(table, "err", LUA_TSTRING)) return reply_.error(lua_tostring(state_, field));
    if (push_field(table, "ok", LUA_TSTRING)) return reply_.simple(lua_tostring(state_, field));
    if (push_field(table, "double", LUA_TNUMBER)) return reply_.real(lua_tonumber(state_, field));
    if (push_field(table, "big_number", LUA_TSTRING))
      return write_big_number(text_at(state_, field));
    if (push_field(table, "verbatim_string", LUA_TTABLE) &&
        push_field(field, "format", LUA_TSTRING) && push_field(field, "string", LUA_TSTRING)) {
      return write_verbatim(lua_tostring(state_, -2), text_at(state_, -1));
    }
    lua_settop(state_, field - 1);
    if (push_field(table, "map", LUA_TTABLE)) return write_entries(field, true, depth);
    if (push_field(table, "set", LUA_TTABLE)) return write_entries(field, false, depth);
    int count = 0;
    for (; lua_rawgeti(state_, table, count + 1), !lua_isnil(state_, -1); lua_pop(state_, 1))
      ++count;
    reply_.array(static_cast<std::uint64_t>(count));
    for (int i = 1; i <= count; ++i, lua_pop(state_, 1)) {
      lua_rawgeti(state_, table, i);
      write(lua_gettop(state_), depth);
    }
  }

  void write_entries(int table, bool with_values, int depth) {
    std::uint64_t count = 0;
    for (lua_pushnil(state_); lua_next(state_, table) != 0; lua_pop(state_, 1)) ++count;
    with_values ? reply_.map(count) : reply_.set(count);
    for (lua_pushnil(state_); lua_next(state_, table) != 0; lua_pop(state_, 1)) {
      write(table + 1, depth);
      if (with_values) write(table + 2, depth);
    }
  }

  void write_big_number(std::string_view digits) {
    reply_.resp3() ? reply_.raw("(") : write_length("$", digits.size());
    for (std::size_t i = 0; i < digits.size() && !reply_.overflowed(); ++i) {
      reply_.raw(digits[i] == '\r' || digits[i] == '\n' ? " " : digits.substr(i, 1));
    }
    reply_.raw("\r\n");
  }

  void write_verbatim(const char* format, std::string_view text) {
    if (!reply_.resp3()) return reply_.bulk(text);
    std::array<char, 4> prefix = {' ', ' ', ' ', ':'};
    for (std::size_t i = 0; i < 3 && format[i] != '\0'; ++i) prefix[i] = format[i];
    write_length("=", prefix.size() + text.size());
    reply_.raw({prefix.data(), prefix.size()});
    reply_.raw(text);
    reply_.raw("\r\n");
  }

  void write_length(std::string_view type, std::uint64_t bytes) {
    reply_.raw(type);
    reply_.raw(NumberText(bytes).view());
    reply_.raw("\r\n");
  }

  lua_State* state_;
  bool script_has_resp3_;
  Output& reply_;
};

}  // namespace

void push_reply(lua_State* state, std::string_view& resp) {
  charge(4);
  luaL_checkstack(state, 4, "the reply is nested too deeply");
  const char type = resp[0];
  const std::string_view line = resp.substr(1, resp.find('\r') - 1);
  resp.remove_prefix(line.size() + 3);
  if (type == '-') return push_error(state, line);
  if (type == '_') return lua_pushnil(state);
  if (type == '#') return lua_pushboolean(state, line == "t" ? 1 : 0);
  if (type == '+' || type == '(') {
    push_text(state, line);
    return wrap_in_field(state, type == '+' ? "ok" : "big_number");
  }
  if (type == ',') {
    lua_pushnumber(state, std::strtod(line.data(), nullptr));
    return wrap_in_field(state, "double");
  }
  std::int64_t number = 0;
  std::from_chars(line.data(), line.data() + line.size(), number);
  if (type == ':') return lua_pushnumber(state, static_cast<double>(number));
  if (number < 0) return lua_pushboolean(state, 0);
  if (type != '$' && type != '=')
    return push_aggregate(state, type, static_cast<int>(number), resp);
  push_bulk(state, type, resp.substr(0, static_cast<std::size_t>(number)));
  resp.remove_prefix(static_cast<std::size_t>(number) + 2);
}

void push_error(lua_State* state, std::string_view text) {
  charge_bytes(text.size());
  const std::size_t space = text.find(' ');
  const bool has_code = space != std::string_view::npos;
  TextBuilder error(state);
  error.add(has_code ? text.substr(0, space + 1) : "ERR ");
  if (has_code) text.remove_prefix(space + 1);
  text.remove_prefix(std::min(text.find_first_not_of("\r\n"), text.size()));
  error.add(text.substr(0, text.find_last_not_of("\r\n") + 1));
  error.push();
  wrap_in_field(state, "err");
}

void write_reply(lua_State* state, bool script_has_resp3, Output& reply) {
  ReplyWriter(state, script_has_resp3, reply).write(lua_gettop(state), 0);
}

}  // namespace annulus::statemachine::kv::redis::lua
// NOLINTEND(misc-no-recursion)
