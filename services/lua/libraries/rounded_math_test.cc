#include <cmath>
#include <lua5.1/lua.hpp>

#include "services/lua/script_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

std::string digits_of(ScriptHarness& redis, const std::string& expression) {
  return redis.eval("return ('%.17g'):format(" + expression + ")");
}

// glibc 2.36 gives a neighbour of these, with FMA, without it, or in both cases.
TEST(RoundedMath, PowersAreCorrectlyRoundedWhereverLuaComputesThem) {
  ScriptHarness redis;
  for (const char* expression : {"2126 ^ 1.3", "tonumber('2126') ^ 1.3", "'2126' ^ '1.3'",
                                 "math.pow(2126, 1.3)", "loadstring('return 2126 ^ 1.3')()",
                                 "coroutine.wrap(function(x) return x ^ 1.3 end)(2126)"}) {
    EXPECT_EQ(digits_of(redis, expression), "21175.430006196537") << expression;
  }
  redis->run({"FUNCTION", "LOAD",
              "#!lua name=a\nlocal base = 2126 local power = base ^ 1.3 "
              "redis.register_function('f', function() return ('%.17g'):format(power) end)"});
  EXPECT_EQ(redis("FCALL f 0"), "21175.430006196537");
  EXPECT_EQ(
      redis.eval("for i = -323, 308 do if 10 ^ i ~= tonumber('1e' .. i) then return i end end"),
      "nil");
}

TEST(RoundedMath, FunctionsAreCorrectlyRounded) {
  ScriptHarness redis;
  const std::vector<std::pair<std::string, std::string>> cases = {
      {"sin(0.259)", "0.25611403353482037"},     {"cos(0.473)", "0.89020561932289122"},
      {"tan(0.08)", "0.080171104708072552"},     {"asin(0.058)", "0.058032567992221222"},
      {"acos(0.07)", "1.5007390337068462"},      {"atan(0.128)", "0.12730774187085411"},
      {"sinh(0.004)", "0.0040000106666752003"},  {"cosh(0.106)", "1.0056232622912276"},
      {"tanh(0.007)", "0.006999885668907556"},   {"exp(0.1504)", "1.1622990693845079"},
      {"log(0.691)", "-0.36961545521446726"},    {"log10(0.054)", "-1.2676062401770316"},
      {"atan2(0.128, 1)", "0.12730774187085411"}};
  for (const auto& [call, digits] : cases) EXPECT_EQ(digits_of(redis, "math." + call), digits);
}

TEST(RoundedMath, SpecialValuesAreThoseOfC) {
  ScriptHarness redis;
  const std::vector<std::pair<std::string, std::string>> cases = {
      {"0 ^ 0", "1"},
      {"1 ^ (0 / 0)", "1"},
      {"(-2) ^ 3", "-8"},
      {"(-3) ^ 2", "9"},
      {"(-8) ^ 0.5", "-nan"},
      {"2 ^ 0.5", "1.4142135623730951"},
      {"2 ^ -1023", "1.1125369292536007e-308"},
      {"2 ^ -1074", "4.9406564584124654e-324"},
      {"2 ^ -1075", "0"},
      {"2 ^ 1024", "inf"},
      {"math.exp(1e300)", "inf"},
      {"math.log(0)", "-inf"},
      {"math.log(-1)", "-nan"},
      {"math.atan2(0, -1)", "3.1415926535897931"}};
  for (const auto& [expression, digits] : cases) {
    EXPECT_EQ(digits_of(redis, expression), digits) << expression;
  }
  EXPECT_CONTAINS(redis.eval("math.pow(1)"), "bad argument #2 to 'pow'");
}

TEST(RoundedMath, IsChargedExceptForSquaresAndPowersOfTwo) {
  ScriptHarness redis;
  redis("SCRIPT BUDGET INSTRUCTIONS 100000");
  for (const std::string work : {"i ^ 3", "math.log(i)", "pcall(math.pow, i, 3)"}) {
    EXPECT_CONTAINS(redis.eval("for i = 1, 1000 do local _ = " + work + " end"), "has exceeded");
  }
  EXPECT_EQ(redis.eval("for i = 1, 1000 do local _ = i ^ 2 + 2 ^ i end"), "nil");
}

TEST(RoundedMath, ALuaStateOfTheEmbeddingProgramKeepsThePowerOfTheCLibrary) {
  ScriptHarness redis;
  redis("SCRIPT BUDGET INSTRUCTIONS 10000");
  // The end of a budget leaves the operator by a jump.
  EXPECT_CONTAINS(redis.eval("local x = 3 while true do local _ = x ^ 3 end"), "has exceeded");
  lua_State* const state = luaL_newstate();
  ASSERT_EQ(luaL_dostring(state, "return 2126, 2126 ^ 1.3"), 0);
  EXPECT_EQ(lua_tonumber(state, 2), std::pow(lua_tonumber(state, 1), 1.3));
  lua_close(state);
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
