// What changes when a cluster reaches level 4 and level 5. Below each, replicas of
// earlier releases must give the same results.
#include "services/redis/version.h"

#include "services/lua/script_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

struct LevelCase {
  const char* expression;
  const char* before;
  const char* after;
};

TEST(Redis74, ScriptsGetNewResultsOnlyWithTheLevel) {
  const LevelCase cases[] = {
      {"redis.REDIS_VERSION", "7.2.4", "7.4.0"},
      {"redis.REDIS_VERSION_NUM", ":459268", ":459776"},
      {"redis.call('info', 'server')", "version:7.2.4\r", "version:7.4.0\r"},
      {"{os.clock()}", "nonexistent global variable 'os'", "[:0]"},
      {"rawset(os, 'clock', 1)", "nonexistent global variable 'os'", "readonly table"},
      {"redis.call('waitaof', 1, 1, 0)", "not allowed from script", "[:0 :0]"},
      {"redis.call('waitaof', 2, 1, 0)", "not allowed from script", "between 0 and 1"},
      {"redis.call('waitaof', 0, 0, -1)", "not allowed from script", "timeout is negative"},
      {"redis.call('xread', 'block', 0, 'streams', 'x', '$')", "with BLOCK option", "nil"},
      {"redis.call('xreadgroup', 'group', 'g', 'c', 'block', 0, 'streams', 'x', '>')",
       "with BLOCK option", "[[x [[1-0 [f v]]]]]"},
  };
  ScriptHarness redis;
  redis->set_feature_level(first_level_with(&consensus::Rules::has_redis_7_4) - 1);
  redis("XADD x 1 f v");
  redis("XGROUP CREATE x g 0");
  for (const LevelCase& each : cases) {
    EXPECT_CONTAINS(redis.eval(std::string("return ") + each.expression), each.before);
  }
  EXPECT_EQ(redis("WAITAOF 0 0 0"), "(malformed)");
  redis->set_feature_level(first_level_with(&consensus::Rules::has_redis_7_4));
  for (const LevelCase& each : cases) {
    EXPECT_CONTAINS(redis.eval(std::string("return ") + each.expression), each.after);
  }
}

TEST(Redis72, ScriptsGetNewResultsOnlyWithTheLevel) {
  const LevelCase cases[] = {
      {"redis.REDIS_VERSION", "7.0.15", "7.2.4"},
      {"redis.REDIS_VERSION_NUM", ":458767", ":459268"},
      {"server.call('ping')", "nonexistent global", "PONG"},
      {"redis.call('info', 'server')", "not allowed from script", "\nredis_version:7.2.4\r"},
      {"redis.call('info')", "not allowed from script", "\nmaxmemory_policy:noeviction\r"},
      {"#redis.call('info', 'cpu')", "not allowed from script", ":0"},
      {"redis.call('wait', 1, 0)", "not allowed from script", ":0"},
      {"redis.call('blpop', 'absent', 0)", "not allowed from script", "nil"},
      {"redis.call('memory', 'doctor')", "Unknown Redis command", "not allowed from script"},
      {"redis.call('zrank', 'z', 'm', 'withscore')", "Wrong number of args", "[:0 0]"},
      {"redis.call('zrange', 'z', 0, 0, 'withscores')", "[m -0]", "[m 0]"},
      {"redis.call('hscan', 'h', 0, 'novalues')", "syntax error", "[0 [f]]"},
      {"redis.call('xread', 'streams', 'x', '+')", "Invalid stream ID", "[[x [[2-0 [f v]]]]]"},
      {"redis.call('xinfo', 'consumers', 'x', 'g')", "idle :0]]", "idle :0]]"},
      {"redis.call('xinfo', 'stream', 'x', 'full')", "pending []]", "pending []]"},
      {"redis.call('set', 's', 'new', 'ifeq', 'old')", "syntax error", "OK"},
      {"redis.call('delifeq', 's', 'new')", "Unknown Redis command", ":1"},
      {"redis.call('msetex', 1, 's', 'v')", "Unknown Redis command", ":1"},
      {"#redis.call('keys', '')", ":0", ":1"},
      {"#redis.call('scan', 0, 'match', '')[2]", ":0", ":1"},
  };
  ScriptHarness redis;
  redis->set_feature_level(first_level_with(&consensus::Rules::has_redis_7_2) - 1);
  for (const char* line : {"ZADD z -0 m", "HSET h f v", "XADD x 1 f v", "XADD x 2 f v", "SET s old",
                           "XGROUP CREATE x g 0", "XGROUP CREATECONSUMER x g c"}) {
    redis(line);
  }
  redis->run({"SET", "", "v"});
  for (const LevelCase& each : cases) {
    EXPECT_CONTAINS(redis.eval(std::string("return ") + each.expression), each.before);
  }
  for (const char* line : {"MSETEX 1 s v", "ZRANK z m WITHSCORE", "SET s v IFEQ old"}) {
    EXPECT_EQ(redis(line), "(malformed)") << line;
  }
  redis->set_feature_level(first_level_with(&consensus::Rules::has_redis_7_2));
  for (const LevelCase& each : cases) {
    EXPECT_CONTAINS(redis.eval(std::string("return ") + each.expression), each.after);
  }
}

TEST(Redis72, TheFirstLineOfAScriptMayHaveQuotes) {
  ScriptHarness redis;
  const auto load = [&redis](const std::string& line) {
    return redis->run(
        {"FUNCTION", "LOAD", "REPLACE", line + "\nredis.register_function('f', function() end)"});
  };
  const std::string script = "#!lua flags='no-writes'\nreturn redis.call('del', 'k')";
  redis->set_feature_level(first_level_with(&consensus::Rules::has_redis_7_2) - 1);
  EXPECT_CONTAINS(load("#!lua name=\"shop\""), "can only contain");
  EXPECT_CONTAINS(redis.eval(script), "Unexpected flag");
  redis->set_feature_level(first_level_with(&consensus::Rules::has_redis_7_2));
  EXPECT_EQ(load("#!lua name=\"shop\""), "shop");
  EXPECT_EQ(load("#!'lua' \"name=\\x73hop\""), "shop");
  EXPECT_EQ(load("#!lua name=\"shop"), "-ERR Invalid library metadata");
  EXPECT_CONTAINS(redis.eval(script), "Write commands are not allowed");
}

TEST(Redis72, ConditionalWritesAreUndoneWithTheirScript) {
  ScriptHarness redis;
  EXPECT_EQ(redis("MSETEX 2 a 1 b 2 PX 5000"), ":1");
  EXPECT_EQ(redis("SCRIPT BUDGET INSTRUCTIONS 100000"), "OK");
  EXPECT_CONTAINS(redis.eval("redis.call('set', 'a', 3, 'ifeq', 1) redis.call('delifeq', 'b', 2) "
                             "redis.call('msetex', 2, 'a', 4, 'c', 5) while true do end"),
                  "were undone");
  EXPECT_EQ(redis("MGET a b c"), "[1 2 nil]");
  EXPECT_EQ(redis("PTTL a"), ":5000");
}

TEST(Redis72, MsetexStoresAllKeysOrNone) {
  RedisHarness redis(1U << 20U);
  const std::string value(600'000, 'v');
  EXPECT_EQ(redis.run({"MSETEX", "2", "a", value, "b", value}), "(no_space)");
  EXPECT_CONTAINS(redis.run({"MSETEX", "2", "a", "v", std::string(2'000, 'k'), "v"}), "too long");
  EXPECT_EQ(redis("DBSIZE"), ":0");
  RedisHarness large;
  EXPECT_CONTAINS(large.run({"MSETEX", "1", "a", std::string(kValueBytesMax + 1, 'v')}),
                  "too large");
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
