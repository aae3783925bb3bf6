#include "services/redis/combinations/command_bounds.h"

#include <gtest/gtest.h>

#include "services/redis/combinations/constant_time.h"
#include "services/redis/command_table.h"

namespace annulus::statemachine::kv::redis {
namespace {

CommandBound bound_of_words(const std::vector<std::string_view>& words) {
  std::vector<std::byte> body(body_bytes(words));
  encode({}, words, body);
  const ParsedBody parsed(body);
  EXPECT_TRUE(parsed.valid()) << words[0];
  CommandBound bound = bound_of(parsed);
  bound.extended_key = {};
  return bound;
}

TEST(CommandBounds, SingleItemsAndRemovedRangesAreBounded) {
  const std::string message(1U << 20U, 'm');
  for (const std::vector<std::string_view>& words :
       std::vector<std::vector<std::string_view>>{{"RPOP", "k"},
                                                  {"HSET", "k", "f", "v", "g", "w"},
                                                  {"HMGET", "k", "f", "g"},
                                                  {"ZCOUNT", "k", "-inf", "+inf"},
                                                  {"LTRIM", "k", "0", "99"},
                                                  {"LMOVE", "k", "k", "LEFT", "RIGHT"},
                                                  {"XADD", "k", "*", "f", "v"},
                                                  {"PUBLISH", "c", message},
                                                  {"SCRIPT", "LOAD", "return 1"},
                                                  {"FUNCTION", "LOAD", "code"}}) {
    const CommandBound bound = bound_of_words(words);
    EXPECT_TRUE(bound.is_bounded) << words[0];
    EXPECT_LT(bound.growth, 4U << 20U) << words[0];
  }
}

TEST(CommandBounds, RangesWholeValuesStoredResultsAndScriptsAreNot) {
  for (const std::vector<std::string_view>& words :
       std::vector<std::vector<std::string_view>>{{"RPOP", "k", "5"},
                                                  {"LRANGE", "k", "0", "9"},
                                                  {"LREM", "k", "0", "v"},
                                                  {"HGETALL", "k"},
                                                  {"MOVE", "k", "1"},
                                                  {"SWAPDB", "0", "1"},
                                                  {"XAUTOCLAIM", "k", "g", "c", "0", "0"},
                                                  {"SUNIONSTORE", "k", "k"},
                                                  {"EVAL", "return 1", "0"}}) {
    EXPECT_FALSE(bound_of_words(words).is_bounded) << words[0];
  }
}

TEST(CommandBounds, FewerCommandsTakeConstantTime) {
  const auto most = [](std::string_view name) {
    return constant_time_arguments_max(*find_command(name));
  };
  for (const char* name : {"get", "set", "getex", "incr", "hset", "rpush", "zadd", "blpop"}) {
    EXPECT_EQ(most(name), kConstantTimeItemsMax) << name;
  }
  for (const char* name : {"lpop", "spop", "zpopmin"}) EXPECT_EQ(most(name), 2) << name;
  for (const char* name : {"move", "bitcount", "bitpos", "getrange", "setrange", "lcs", "renamenx",
                           "ltrim", "swapdb", "xautoclaim", "xread", "blmpop", "eval"}) {
    EXPECT_EQ(most(name), 0) << name;
  }
}

/// The record of combined keys goes by is_bounded() alone.
TEST(CommandBounds, NoBoundedCommandOnKeysHasAnUnboundedGrowth) {
  for (const CommandInfo* const command : all_commands()) {
    if (command->growth != unbounded_growth || command->has(kAllPartitions)) continue;
    EXPECT_FALSE(is_bounded(*command, 2)) << command->name;
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
