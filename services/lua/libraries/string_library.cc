// The library `string`. It replaces those functions of Lua's own whose work has no bound in the
// size of their result, or which leave much garbage, and charges for the others.
#include <algorithm>
#include <cctype>
#include <cstring>

#include "services/lua/libraries/library.h"
#include "services/lua/libraries/pattern.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

int string_rep(lua_State* state) {
  const std::string_view text = check_text(state, 1);
  const auto count = static_cast<std::size_t>(std::max(luaL_checkint(state, 2), 0));
  const std::size_t bytes = text.size() * count;
  TextBuilder result(state);
  char* const to = result.extend(bytes);
  for (std::size_t done = text.copy(to, bytes); done < bytes; done *= 2) {
    std::memcpy(to + done, to, std::min(done, bytes - done));
  }
  result.push();
  return 1;
}

template <bool kToUpper>
int string_change_case(lua_State* state) {
  const std::string_view text = check_text(state, 1);
  TextBuilder result(state);
  std::ranges::transform(text, result.extend(text.size()), [](unsigned char byte) {
    return static_cast<char>(kToUpper ? std::toupper(byte) : std::tolower(byte));
  });
  result.push();
  return 1;
}

int string_reverse(lua_State* state) {
  const std::string_view text = check_text(state, 1);
  TextBuilder result(state);
  std::reverse_copy(text.begin(), text.end(), result.extend(text.size()));
  result.push();
  return 1;
}

std::size_t check_start(lua_State* state, std::string_view subject) {
  const auto size = static_cast<lua_Integer>(subject.size());
  const lua_Integer position = luaL_optinteger(state, 3, 1);
  return static_cast<std::size_t>(
      std::clamp<lua_Integer>(position < 0 ? position + size : position - 1, 0, size));
}

void push_range(lua_State* state, std::size_t begin, std::size_t end) {
  lua_pushinteger(state, static_cast<lua_Integer>(begin) + 1);
  lua_pushinteger(state, static_cast<lua_Integer>(end));
}

int find_plain(lua_State* state, std::string_view subject, std::string_view wanted) {
  for (std::size_t at = check_start(state, subject); at + wanted.size() <= subject.size(); ++at) {
    const std::size_t from = at;
    if (!wanted.empty()) at = std::min(subject.find(wanted[0], at), subject.size());
    charge_bytes(at - from + wanted.size());
    if (subject.substr(at).starts_with(wanted)) {
      push_range(state, at, at + wanted.size());
      return 2;
    }
  }
  lua_pushnil(state);
  return 1;
}

template <bool kIsFind>
int string_search(lua_State* state) {
  const std::string_view subject = check_text(state, 1);
  const std::string_view pattern = check_text(state, 2);
  charge_bytes(pattern.size());
  if (kIsFind &&
      (lua_toboolean(state, 4) != 0 || std::strpbrk(pattern.data(), "^$*+?.([%-") == nullptr)) {
    return find_plain(state, subject, pattern);
  }
  const bool is_anchored = pattern.starts_with('^');
  Matcher matcher(state, subject, pattern.data() + (is_anchored ? 1 : 0));
  const std::size_t first = check_start(state, subject);
  for (std::size_t at = first; at <= (is_anchored ? first : subject.size()); ++at) {
    const std::size_t end = matcher.match_at(at);
    if (end == Matcher::kNoMatch) continue;
    if (!kIsFind) return matcher.push_captures();
    push_range(state, at, end);
    return 2 + (matcher.captures() == 0 ? 0 : matcher.push_captures());
  }
  lua_pushnil(state);
  return 1;
}

/// Its upvalues are the subject, the pattern and the next offset.
int next_match(lua_State* state) {
  const std::string_view subject = text_at(state, lua_upvalueindex(1));
  Matcher matcher(state, subject, lua_tostring(state, lua_upvalueindex(2)));
  for (auto at = static_cast<std::size_t>(lua_tointeger(state, lua_upvalueindex(3)));
       at <= subject.size(); ++at) {
    const std::size_t end = matcher.match_at(at);
    if (end == Matcher::kNoMatch) continue;
    lua_pushinteger(state, static_cast<lua_Integer>(std::max(end, at + 1)));
    lua_replace(state, lua_upvalueindex(3));
    return matcher.push_captures();
  }
  return 0;
}

int string_gmatch(lua_State* state) {
  check_text(state, 1);
  check_text(state, 2);
  lua_settop(state, 2);
  lua_pushinteger(state, 0);
  lua_pushcclosure(state, next_match, 3);
  return 1;
}

void add_expanded(lua_State* state, Matcher& matcher, std::string_view matched,
                  TextBuilder& result) {
  const std::string_view text = text_at(state, 3);
  for (std::size_t i = 0; i < text.size(); ++i) {
    const bool is_escape = text[i] == '%';
    if (is_escape) ++i;
    const char byte = i < text.size() ? text[i] : '\0';
    if (!is_escape || byte < '0' || byte > '9') {
      result.add(byte);
    } else if (byte == '0') {
      result.add(matched);
    } else {
      matcher.push_capture(byte - '1');
      result.add(text_at(state, -1));
      lua_pop(state, 1);
    }
  }
}

void add_replacement(lua_State* state, Matcher& matcher, std::string_view matched,
                     TextBuilder& result) {
  if (lua_isstring(state, 3) != 0) return add_expanded(state, matcher, matched, result);
  if (lua_isfunction(state, 3)) {
    lua_pushvalue(state, 3);
    lua_call(state, matcher.push_captures(), 1);
  } else {
    matcher.push_capture(0);
    lua_gettable(state, 3);
  }
  const bool keeps_match = lua_toboolean(state, -1) == 0;
  if (!keeps_match && lua_isstring(state, -1) == 0) {
    fail(state, "invalid replacement value (a %s)", luaL_typename(state, -1));
  }
  result.add(keeps_match ? matched : text_at(state, -1));
  lua_pop(state, 1);
}

int string_gsub(lua_State* state) {
  const std::string_view subject = check_text(state, 1);
  const std::string_view pattern = check_text(state, 2);
  const int most = luaL_optint(state, 4, static_cast<int>(subject.size()) + 1);
  luaL_argcheck(state,
                lua_isstring(state, 3) != 0 || lua_isfunction(state, 3) || lua_istable(state, 3), 3,
                "string/function/table expected");
  const bool is_anchored = pattern.starts_with('^');
  Matcher matcher(state, subject, pattern.data() + (is_anchored ? 1 : 0));
  TextBuilder result(state);
  std::size_t copied = 0;
  int count = 0;
  for (std::size_t at = 0; count < most && at <= (is_anchored ? 0 : subject.size()); ++at) {
    const std::size_t end = matcher.match_at(at);
    if (end == Matcher::kNoMatch) continue;
    ++count;
    result.add(subject.substr(copied, at - copied));
    add_replacement(state, matcher, subject.substr(at, end - at), result);
    copied = end;
    if (end > at) at = end - 1;
  }
  result.add(subject.substr(copied));
  result.push();
  lua_pushinteger(state, count);
  return 2;
}

}  // namespace

void push_string_library(lua_State* state) {
  push_standard_library(state, luaopen_string);
  set_functions(state, {{"find", string_search<true>},
                        {"gfind", string_gmatch},
                        {"gmatch", string_gmatch},
                        {"gsub", string_gsub},
                        {"lower", string_change_case<false>},
                        {"match", string_search<false>},
                        {"rep", string_rep},
                        {"reverse", string_reverse},
                        {"upper", string_change_case<true>}});
  for (const char* name : {"byte", "char", "dump", "sub"})
    wrap_function(state, name, charge_results);
  wrap_function(state, "format", charge_arguments_and_results);
}

}  // namespace annulus::statemachine::kv::redis::lua
