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
  ASSERT_GT(image.changing.size(), 1U);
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

}  // namespace
}  // namespace annulus::statemachine::kv::redis::lua
