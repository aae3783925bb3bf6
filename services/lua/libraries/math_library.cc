// The library `math`: Lua's own, with rounded results and random numbers that are the same on all
// replicas. After `randomseed` those numbers are the ones of lrand48(), as in Redis.
#include <cmath>

#include "services/lua/bridge.h"
#include "services/lua/libraries/library.h"
#include "services/lua/libraries/rounded_math.h"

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
  if (!generator.has_seed) generator = {true, bridge_of(state, "math").random(kRandomStates)};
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

template <UnaryMpfrFunction kFunction>
int math_unary(lua_State* state) {
  lua_pushnumber(state, rounded_result(Machine::running(), kFunction, luaL_checknumber(state, 1)));
  return 1;
}

template <double (*kFunction)(Machine&, double, double)>
int math_binary(lua_State* state) {
  const double first = luaL_checknumber(state, 1);
  lua_pushnumber(state, kFunction(Machine::running(), first, luaL_checknumber(state, 2)));
  return 1;
}

}  // namespace

void push_math_library(lua_State* state) {
  push_standard_library(state, luaopen_math);
  // IEEE 754 defines the results of the other functions exactly.
  set_functions(state, {{"acos", math_unary<mpfr_acos>},
                        {"asin", math_unary<mpfr_asin>},
                        {"atan", math_unary<mpfr_atan>},
                        {"atan2", math_binary<rounded_atan2>},
                        {"cos", math_unary<mpfr_cos>},
                        {"cosh", math_unary<mpfr_cosh>},
                        {"exp", math_unary<mpfr_exp>},
                        {"log", math_unary<mpfr_log>},
                        {"log10", math_unary<mpfr_log10>},
                        {"pow", math_binary<rounded_power>},
                        {"sin", math_unary<mpfr_sin>},
                        {"sinh", math_unary<mpfr_sinh>},
                        {"tan", math_unary<mpfr_tan>},
                        {"tanh", math_unary<mpfr_tanh>}});
  *static_cast<Generator*>(lua_newuserdata(state, sizeof(Generator))) = {false, 0};
  lua_pushvalue(state, -1);
  lua_pushcclosure(state, math_random, 1);
  lua_setfield(state, -3, "random");
  lua_pushcclosure(state, math_randomseed, 1);
  lua_setfield(state, -2, "randomseed");
}

}  // namespace annulus::statemachine::kv::redis::lua
