#include "services/lua/machine.h"

#include <gtest/gtest.h>

#include "services/lua/sandbox.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

TEST(Machine, RestoresEveryByteOfAnImageAlthoughItCopiesOnlySome) {
  std::string source = "local count, bytes, collect = ... local kept = {";
  for (int i = 0; i < 200; ++i) source += "'name" + std::to_string(i) + "', ";
  source += "} for i = 1, count do kept[i] = string.rep('x', bytes) .. i collect() end";
  Machine machine(Pricing::kMetered);
  const auto load = [&source](lua_State* state) {
    open_sandbox(state);
    load_source(state, source, "test");
  };
  ASSERT_EQ(machine.run({}, load), Ending::kFinished);
  const Image image = machine.save();
  // The runs are small, rehash the strings, collect garbage, and use much memory.
  for (const auto& run : {std::pair{9, 1}, {5'000, 1}, {1, 300'000}, {3, 2'000'000}}) {
    machine.restore(image);
    ASSERT_TRUE(machine.save().memory == image.memory) << "before " << run.first;
    const Ending ending = machine.run({.memory_bytes = 32U << 20U}, [&](lua_State* state) {
      lua_pushinteger(state, run.first);
      lua_pushinteger(state, run.second);
      lua_pushcfunction(state, [](lua_State* its_state) {
        Machine::running().collect_garbage(its_state);
        return 0;
      });
      EXPECT_EQ(lua_pcall(state, 3, 0, 0), 0);
    });
    ASSERT_EQ(ending, Ending::kFinished);
    machine.trim();
  }
  machine.restore(image);
  EXPECT_TRUE(machine.save().memory == image.memory);
}

/// It leaves every kind of object in the image, as a library can, and returns a function that
/// changes one of them.
constexpr std::string_view kChangingLibrary = R"(
  local function apart(value) local padding = {0, 0, 0, 0, 0, 0, 0, 0} return value end
  local array, holes, fields, empty, meta = apart{1, 2, 3, 4}, {}, {}, apart{}, apart{x = 1}
  for i = 1, 40 do fields['k' .. i] = i holes[i] = i end
  for i = 3, 40 do holes[i] = nil end
  local object, counter = apart(setmetatable({}, meta)), 0
  local words = apart(string.gmatch('a b c', '%a'))
  local thread = apart(coroutine.wrap(function(open)
    coroutine.yield(apart(function() open = open + 1 end))
  end))
  local increment, plain = thread(0), apart(function() end)
  local changes = {
    function(n) array[n % 6] = 'x' end,
    function(n) table.insert(array, 1, n) end,
    function(n) table.sort(array, function(a, b) return a > b end) end,
    function(n) fields['k' .. n] = nil end,
    function(n) fields['new' .. n] = n end,
    function(n) for i = 1, n do rawset(fields, -i, i) end end,
    function(n) table.insert(fields, n, n) end,
    function(n) holes.field = n end,
    function(n) empty[n] = n end,
    function(n) setmetatable(empty, meta) end,
    function(n) return object.absent end,
    function(n) counter = n end,
    function(n) setfenv(plain, {}) end,
    function(n) math.randomseed(n) cjson.encode_max_depth(n) end,
    function(n) return loadstring('return "text' .. n .. '"')() end,
    function(n) pcall(error, string.rep('x', n) .. n) end,
    words, thread, increment}
  return function(n) changes[n % #changes + 1](math.ceil(n / #changes)) end)";

TEST(Machine, RestoresEveryKindOfObjectThatARunChanges) {
  for (const Pricing pricing : {Pricing::kLevel2, Pricing::kMetered}) {
    Machine machine(pricing);
    machine.run({}, [](lua_State* state) {
      open_sandbox(state);
      ASSERT_TRUE(load_source(state, kChangingLibrary, "test"));
      ASSERT_EQ(lua_pcall(state, 0, 1, 0), 0) << lua_tostring(state, -1);
    });
    const Image image = machine.save();
    machine.restore(image);
    for (std::uint32_t n = 1; n < 1'000; ++n) {
      // The small budget ends the run in the middle of its change.
      for (const Budgets& budgets : {Budgets{}, Budgets{.instructions = 20 + n / 10}}) {
        machine.run(budgets, [n](lua_State* state) {
          lua_pushinteger(state, n);
          if (lua_pcall(state, 1, 0, 0) != 0) ADD_FAILURE() << lua_tostring(state, -1);
        });
        machine.restore(image);
        ASSERT_TRUE(machine.save().memory == image.memory) << "after run " << n;
      }
    }
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis::lua
