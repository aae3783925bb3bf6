// The library `bit`, with the interface of LuaBitOp: operations on signed 32-bit integers.
#include <algorithm>
#include <bit>
#include <cstdlib>
#include <functional>

#include "services/lua/libraries/library.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

/// The sum has the rounded integer in the low bits of its mantissa.
std::uint32_t check_bits(lua_State* state, int argument) {
  return static_cast<std::uint32_t>(
      std::bit_cast<std::uint64_t>(luaL_checknumber(state, argument) + 0x1.8p52));
}

int return_bits(lua_State* state, std::uint32_t bits) {
  lua_pushnumber(state, static_cast<std::int32_t>(bits));
  return 1;
}

int check_shift(lua_State* state) { return static_cast<int>(check_bits(state, 2) % 32); }

template <typename Operation>
int bit_fold(lua_State* state) {
  std::uint32_t bits = check_bits(state, 1);
  for (int i = 2; i <= lua_gettop(state); ++i) bits = Operation()(bits, check_bits(state, i));
  return return_bits(state, bits);
}

int bit_tobit(lua_State* state) { return return_bits(state, check_bits(state, 1)); }

int bit_bnot(lua_State* state) { return return_bits(state, ~check_bits(state, 1)); }

int bit_bswap(lua_State* state) { return return_bits(state, std::byteswap(check_bits(state, 1))); }

int bit_lshift(lua_State* state) {
  const std::uint32_t bits = check_bits(state, 1);
  return return_bits(state, bits << check_shift(state));
}

template <typename Integer>
int bit_rshift(lua_State* state) {
  const auto bits = static_cast<Integer>(check_bits(state, 1));
  return return_bits(state, static_cast<std::uint32_t>(bits >> check_shift(state)));
}

template <int kDirection>
int bit_rotate(lua_State* state) {
  const std::uint32_t bits = check_bits(state, 1);
  return return_bits(state, std::rotl(bits, kDirection * check_shift(state)));
}

int bit_tohex(lua_State* state) {
  const std::uint32_t bits = check_bits(state, 1);
  const std::int64_t width =
      lua_isnone(state, 2) ? 8 : static_cast<std::int32_t>(check_bits(state, 2));
  const char* const digits = width < 0 ? "0123456789ABCDEF" : "0123456789abcdef";
  TextBuilder text(state);
  for (std::int64_t i = std::min<std::int64_t>(std::abs(width), 8); i-- > 0;) {
    text.add(digits[bits >> (4 * i) & 0xfU]);
  }
  text.push();
  return 1;
}

}  // namespace

void push_bit_library(lua_State* state) {
  lua_createtable(state, 0, 12);
  set_functions(state, {{"arshift", bit_rshift<std::int32_t>},
                        {"band", bit_fold<std::bit_and<>>},
                        {"bnot", bit_bnot},
                        {"bor", bit_fold<std::bit_or<>>},
                        {"bswap", bit_bswap},
                        {"bxor", bit_fold<std::bit_xor<>>},
                        {"lshift", bit_lshift},
                        {"rol", bit_rotate<1>},
                        {"ror", bit_rotate<-1>},
                        {"rshift", bit_rshift<std::uint32_t>},
                        {"tobit", bit_tobit},
                        {"tohex", bit_tohex}});
}

}  // namespace annulus::statemachine::kv::redis::lua
