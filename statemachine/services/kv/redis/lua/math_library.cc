// The library `math`: Lua's own, with random numbers that are the same on all replicas. After
// `randomseed` they are those of lrand48(), as in Redis.
#include <cmath>

#include "statemachine/services/kv/redis/lua/bridge.h"
#include "statemachine/services/kv/redis/lua/library.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

constexpr std::uint64_t kRandomStates = std::uint64_t{1} << 48U;

/// The generator is in the heap, so every script finds it without a seed.
struct Generator {
  bool has_seed;
  std::uint64_t bits;
};

Generator& generator_of(lua_State* state) {
  return *static_cast<Generator*>(lua_touserdata(state, lua_upvalueindex(1)));
}

double next_fraction(lua_State* state) {
  Generator& generator = generator_of(state);
  if (!generator.has_seed) generator = {true, bridge_of(state).random(kRandomStates)};
  generator.bits = (generator.bits * 0x5deece66d + 0xb) % kRandomStates;
  return static_cast<double>((generator.bits >> 17U) % INT32_MAX) / INT32_MAX;
}

int math_random(lua_State* state) {
  const double fraction = next_fraction(state);
  const int arguments = lua_gettop(state);
  if (arguments > 2) fail(state, "wrong number of arguments");
  if (arguments == 0) {
    lua_pushnumber(state, fraction);
    return 1;
  }
  const double lowest = arguments == 2 ? luaL_checkint(state, 1) : 1;
  const double highest = luaL_checkint(state, arguments);
  luaL_argcheck(state, lowest <= highest, arguments, "interval is empty");
  lua_pushnumber(state, std::floor(fraction * (highest - lowest + 1)) + lowest);
  return 1;
}

int math_randomseed(lua_State* state) {
  const std::uint64_t seed = static_cast<std::uint32_t>(luaL_checkint(state, 1));
  generator_of(state) = {true, seed << 16U | 0x330eU};
  return 0;
}

}  // namespace

void push_math_library(lua_State* state) {
  push_standard_library(state, luaopen_math);
  *static_cast<Generator*>(lua_newuserdata(state, sizeof(Generator))) = {false, 0};
  lua_pushvalue(state, -1);
  lua_pushcclosure(state, math_random, 1);
  lua_setfield(state, -3, "random");
  lua_pushcclosure(state, math_randomseed, 1);
  lua_setfield(state, -2, "randomseed");
}

}  // namespace annulus::statemachine::kv::redis::lua
