#include "services/lua/libraries/library.h"
#include "services/lua/function_registry.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

void charge_top_values(lua_State* state, int count) {
  std::uint64_t price = 4;
  for (int index = -count; index < 0; ++index) {
    const int type = lua_type(state, index);
    price += 1 + (type == LUA_TSTRING ? lua_objlen(state, index) / 16 : 0);
  }
  charge(price);
}

}  // namespace

Bridge& bridge_of(lua_State* state, const char* name) {
  Bridge* const bridge = Machine::running().bridge();
  if (bridge != nullptr) return *bridge;
  constexpr const char* kAdvice =
      "a library can use commands and random numbers only inside a function";
  const FunctionRegistry* const registry = Machine::running().registry();
  if (registry == nullptr || !registry->has_errors_of_redis) fail(state, kAdvice);
  fail(state, "Script attempted to access nonexistent global variable '%s': %s", name, kAdvice);
}

std::string_view text_at(lua_State* state, int index) {
  std::size_t bytes = 0;
  const char* const text = lua_tolstring(state, index, &bytes);
  return {text, bytes};
}

std::string_view check_text(lua_State* state, int argument) {
  std::size_t bytes = 0;
  const char* const text = luaL_checklstring(state, argument, &bytes);
  return {text, bytes};
}

void push_text(lua_State* state, std::string_view text) {
  charge_bytes(text.size());
  lua_pushlstring(state, text.empty() ? "" : text.data(), text.size());
}

std::int64_t to_integer(double number) {
  return number >= -0x1p63 && number < 0x1p63 ? static_cast<std::int64_t>(number) : INT64_MIN;
}

void check_writable(lua_State* state, int index) {
  if (lua_istable(state, index) && Machine::running().is_sealed(lua_topointer(state, index))) {
    fail(state, "Attempt to modify a readonly table");
  }
}

void push_standard_library(lua_State* state, lua_CFunction open) {
  lua_pushcfunction(state, open);
  lua_call(state, 0, 1);
}

void set_functions(lua_State* state, std::initializer_list<luaL_Reg> functions) {
  for (const luaL_Reg& function : functions) {
    lua_pushcfunction(state, function.func);
    lua_setfield(state, -2, function.name);
  }
}

void wrap_function(lua_State* state, const char* name, lua_CFunction wrapper) {
  lua_getfield(state, -1, name);
  lua_pushcclosure(state, wrapper, 1);
  lua_setfield(state, -2, name);
}

int call_original(lua_State* state) { return lua_tocfunction(state, lua_upvalueindex(1))(state); }

int charge_results(lua_State* state) {
  const int results = call_original(state);
  charge_top_values(state, results);
  return results;
}

int charge_arguments_and_results(lua_State* state) {
  constexpr std::uint64_t kConversionPrice = 16;
  charge(kConversionPrice * static_cast<std::uint64_t>(lua_gettop(state)));
  charge_top_values(state, lua_gettop(state));
  return charge_results(state);
}

TextBuilder::TextBuilder(lua_State* state)
    : state_(state),
      machine_(Machine::running()),
      begin_(machine_.scratch(0).size()),
      end_(begin_) {}

char* TextBuilder::extend(std::size_t bytes) {
  std::string& scratch = machine_.scratch(end_ + bytes);
  machine_.charge(1 + bytes / 16);
  scratch.resize(end_);  // A builder that was ended by an error has left its bytes behind.
  scratch.append(bytes, '\0');
  end_ += bytes;
  return scratch.data() + end_ - bytes;
}

void TextBuilder::push() {
  std::string& scratch = machine_.scratch(end_);
  push_text(state_, {scratch.data() + begin_, size()});
  scratch.resize(begin_);
}

}  // namespace annulus::statemachine::kv::redis::lua
