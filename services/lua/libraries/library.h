// The libraries that scripts can call, and what their functions share. See machine.h for the rules
// that those functions follow. A string that Lua has returned stays valid until they return.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <string_view>
#include <utility>

#include "services/lua/core/api.h"
#include "services/lua/machine.h"

namespace annulus::statemachine::kv::redis::lua {

// Each of these pushes the table of one library.
void push_string_library(lua_State* state);
void push_table_library(lua_State* state);
void push_math_library(lua_State* state);
void push_bit_library(lua_State* state);
void push_struct_library(lua_State* state);
void push_json_library(lua_State* state);
void push_msgpack_library(lua_State* state);
void push_redis_library(lua_State* state, Rules rules);

/// This bounds the use of the C stack by encoders and decoders.
constexpr int kNestingMax = 1'000;

inline void charge(std::uint64_t instructions) { Machine::running().charge(instructions); }
/// For bytes that are copied or compared in bulk.
inline void charge_bytes(std::uint64_t bytes) { charge(4 + bytes / 16); }

/// Raises an error that starts with the position in the script. The format is lua_pushfstring's.
template <typename... Values>
[[noreturn]] void fail(lua_State* state, const char* format, Values... values) {
  luaL_error(state, format, values...);
  std::unreachable();
}

/// Raises an error in the top-level code of a library, whose result must follow from its text.
/// `name` is the variable that Redis does not have there.
Bridge& bridge_of(lua_State* state, const char* name);

/// The value must be a string or a number. A zero byte follows the text.
std::string_view text_at(lua_State* state, int index);
std::string_view check_text(lua_State* state, int argument);
void push_text(lua_State* state, std::string_view text);
/// Truncates as x86-64 does: a number that is out of range gives the smallest integer.
std::int64_t to_integer(double number);
/// Raises an error if the value is one of the sandbox's own tables.
void check_writable(lua_State* state, int index);

/// Pushes the table that one of Lua's `luaopen` functions makes.
void push_standard_library(lua_State* state, lua_CFunction open);
// These work on the table at the top of the stack.
void set_functions(lua_State* state, std::initializer_list<luaL_Reg> functions);
/// Replaces one of Lua's functions, which has no upvalues, by one that may call_original().
void wrap_function(lua_State* state, const char* name, lua_CFunction wrapper);
int call_original(lua_State* state);
/// Wrappers that charge for the size of the results, and also for that of the arguments.
int charge_results(lua_State* state);
int charge_arguments_and_results(lua_State* state);

/// Collects the bytes of a string, and charges for them. Unlike luaL_Buffer it leaves no garbage.
/// Another one may be used between two calls, but not the other way round.
class TextBuilder {
 public:
  explicit TextBuilder(lua_State* state);

  void add(std::string_view text) { text.copy(extend(text.size()), text.size()); }
  void add(char byte) { *extend(1) = byte; }
  /// Appends zeros, and returns their address, which is valid until the next call.
  char* extend(std::size_t bytes);
  std::size_t size() const { return end_ - begin_; }
  /// Pushes the string. This is the last call.
  void push();

 private:
  lua_State* state_;
  Machine& machine_;
  std::size_t begin_;
  std::size_t end_;
};

}  // namespace annulus::statemachine::kv::redis::lua
