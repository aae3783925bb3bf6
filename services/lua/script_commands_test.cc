#include "services/lua/script_harness.h"
#include "services/lua/script_usage.h"
#include "services/lua/sha1.h"

namespace annulus::statemachine::kv::redis {
namespace {

const std::string kDeclared = "#!lua flags=declared-keys\n";

TEST(Scripts, ConvertValuesInBothProtocols) {
  ScriptHarness redis;
  const std::string values = "return {1.9, 'a', true, false, {ok='OK'}, {double=1.5}, {map={k=1}}}";
  EXPECT_EQ(redis.eval(values), "[:1 a :1 nil OK 1.5 [k :1]]");
  redis->head().flags = kResp3;
  EXPECT_EQ(redis.eval(values), "[:1 a :1 nil OK ,1.5 {k :1}]");
  redis("HSET h f v");
  EXPECT_EQ(redis.eval("return redis.call('HGETALL', KEYS[1])", {"h"}), "[f v]");
  EXPECT_EQ(redis.eval("redis.setresp(3) return {redis.call('HGETALL', 'h'), false}"),
            "[{f v} #f]");
  EXPECT_EQ(redis.eval("redis.call('SET', 'n', 2^53 - 1) return redis.call('GET', 'n')"),
            "9007199254740991");
}

TEST(Scripts, AnErrorNamesTheScriptAndTheLineAndKeepsEarlierWrites) {
  ScriptHarness redis;
  const std::string script = "redis.call('HSET', 'h', 'f', 'v')\nredis.call('INCR', 'h')";
  const std::string digest = redis->run({"SCRIPT", "LOAD", script});
  EXPECT_EQ(redis.eval(script),
            "-" + std::string(kWrongTypeError) + " script: " + digest + ", on @user_script:2.");
  EXPECT_EQ(redis("HGET h f"), "v");
  EXPECT_CONTAINS(redis.eval("error({})"), "-ERR unknown error script: ");
  EXPECT_CONTAINS(redis.eval("error(setmetatable({}, {__index=error}))"), "-ERR unknown error");
  EXPECT_CONTAINS(redis.eval("return +"), "-ERR Error compiling script");
  EXPECT_CONTAINS(redis.eval("return redis.call('EVAL', 'return 1', 0)"),
                  "not allowed from script");
}

TEST(Scripts, PassAsManyArgumentsAndPackTablesInTheSameOrderAsRedis) {
  ScriptHarness redis;
  EXPECT_EQ(redis.eval("local t = {} for i = 1, 7999 do t[i] = i end "
                       "return redis.call('RPUSH', 'list', unpack(t))"),
            ":7999");
  EXPECT_EQ(redis.eval("local t = {x = nil, y = 5} t.x = 1 return cmsgpack.pack(t)"),
            "\x82\xa1y\x05\xa1x\x01");
}

TEST(Scripts, AreStoredUntilTheyAreFlushed) {
  ScriptHarness redis;
  const std::string digest = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
  EXPECT_CONTAINS(redis("EVALSHA " + digest + " 0"), "-NOSCRIPT");
  EXPECT_EQ(redis.eval("return 1"), ":1");
  EXPECT_EQ(redis("FLUSHALL"), "OK");
  EXPECT_EQ(redis("DBSIZE"), ":0");
  EXPECT_EQ(redis("EVALSHA E0E1F9FABFC9D4800C877A703B823AC0578FF8DB 0"), ":1");
  EXPECT_EQ(redis("SCRIPT EXISTS none " + digest), "[:0 :1]");
  const std::string long_digest =
      redis->run({"SCRIPT", "LOAD", std::string(90'000, ' ') + "return 2"});
  EXPECT_EQ(redis("EVALSHA_RO " + long_digest + " 0"), ":2");
  EXPECT_EQ(redis("SCRIPT FLUSH"), "OK");
  EXPECT_CONTAINS(redis("EVALSHA " + digest + " 0"), "-NOSCRIPT");
  EXPECT_EQ(redis->service().used_bytes(), 0U);
}

class EvalTexts : public testing::Test {
 protected:
  static std::string text_of(int number, std::size_t padding = 0) {
    return std::string(padding, ' ') + "return " + std::to_string(number);
  }
  static std::string digest_of(const std::string& text) {
    return std::string(lua::sha1(text).text());
  }
  void evaluate(int first, int end, std::size_t padding = 0) {
    for (int i = first; i < end; ++i) {
      ASSERT_EQ(redis.eval(text_of(i, padding)), ":" + std::to_string(i));
    }
  }
  bool is_stored(int number, std::size_t padding = 0) {
    return redis("SCRIPT EXISTS " + digest_of(text_of(number, padding))) == "[:1]";
  }
  lua::ScriptUsage usage() {
    const Answer answer = redis->run_body(redis->body_of({std::string(lua::kScriptUsageCommand)}));
    return decode_as<lua::ScriptUsage>(as_bytes(answer.bytes));
  }

  ScriptHarness redis{16U << 20U};
};

TEST_F(EvalTexts, TheLeastRecentlyUsedAreEvictedButNoneThatWasLoaded) {
  redis->run({"SCRIPT", "LOAD", text_of(0)});
  evaluate(0, 501);
  redis->run({"SCRIPT", "LOAD", text_of(1)});
  evaluate(2, 3);
  EXPECT_EQ(redis("EVALSHA " + digest_of(text_of(3)) + " 0"), ":3");
  EXPECT_EQ(redis("EVALSHA_RO " + digest_of(text_of(4)) + " 0"), ":4");
  evaluate(501, 504);
  for (int i = 0; i < 8; ++i) EXPECT_EQ(is_stored(i), i != 4 && i != 5) << i;
  evaluate(504, 1'100);
  for (int i = 0; i < 8; ++i) EXPECT_EQ(is_stored(i), i < 2) << i;
  EXPECT_EQ(usage().count, 502U);
  EXPECT_EQ(usage().evicted, 598U);
  EXPECT_NEAR(usage().bytes, redis->service().used_bytes(), 200);
  EXPECT_EQ(redis("SCRIPT FLUSH"), "OK");
  EXPECT_EQ(redis->service().used_bytes(), 0U);
  EXPECT_EQ(usage().bytes, 0U);
}

TEST_F(EvalTexts, LongOnesTakeASmallShareOfTheStore) {
  evaluate(0, 30, 300'000);
  EXPECT_LT(redis->service().used_bytes(), 1U << 20U);
  EXPECT_TRUE(is_stored(27, 300'000));
  EXPECT_FALSE(is_stored(26, 300'000));
}

TEST_F(EvalTexts, ThoseOfLevel2StayBecauseTheyMayHaveBeenLoaded) {
  redis->set_feature_level(2);
  evaluate(0, 510);
  EXPECT_EQ(usage().count, 510U);
  redis->set_feature_level(3);
  evaluate(500, 1'020);
  EXPECT_EQ(usage().count, 1'010U);
  EXPECT_TRUE(is_stored(0));
}

TEST(Scripts, ThoseThatOnlyReadCannotWrite) {
  ScriptHarness redis;
  const std::string write = "return redis.pcall('SET', 'k', 1)";
  const std::string refusal = "-ERR Write commands are not allowed from read-only scripts.";
  EXPECT_EQ(redis.eval(write, {}, {}, "EVAL_RO"), refusal);
  EXPECT_EQ(redis->service().used_bytes(), 0U);
  EXPECT_EQ(redis.eval("#!lua flags=no-writes\n" + write), refusal);
  EXPECT_CONTAINS(redis.eval("#!lua\nreturn 1", {}, {}, "EVAL_RO"), "with write flag");
}

TEST(Scripts, InAFullStoreOneCanDeleteAndOneThatHasWrittenCanFinish) {
  ScriptHarness redis(1U << 20U);
  const std::string value(100, 'v');
  const std::string set = "return redis.call('SET', KEYS[1], ARGV[1])";
  EXPECT_EQ(redis.eval("for i = 1, 8000 do redis.call('SET', i, ARGV[1]) end", {}, {value}), "nil");
  EXPECT_CONTAINS(redis.eval(set, {"new"}, {value}), "-OOM command not allowed");
  EXPECT_CONTAINS(redis.eval("#!lua\nreturn 1"), "-OOM allow-oom flag is not set");
  EXPECT_EQ(redis.eval("return redis.call('DEL', 1, 2, 3, 4)"), ":4");
  EXPECT_EQ(redis.eval("redis.call('DEL', 5) " + set, {"new"}, {value}), "OK");
  EXPECT_EQ(redis.eval("#!lua flags=allow-oom\n" + set, {"newer"}, {value}), "OK");
}

TEST(Scripts, AtLevel2AReplyThatDoesNotFitSaysThatTheScriptHasRun) {
  ScriptHarness redis(256U << 20U, 1'000U);
  redis->set_feature_level(2);
  EXPECT_CONTAINS(redis.eval("redis.call('SET', 'k', 1) return string.rep('x', 1e3)"), "has run");
}

TEST(Scripts, BudgetsAreCheckedAndStored) {
  ScriptHarness redis;
  EXPECT_EQ(redis("SCRIPT BUDGET"), "[instructions :100000000 memory :268435456]");
  EXPECT_CONTAINS(redis("SCRIPT BUDGET MEMORY 2000000 INSTRUCTIONS -1"), "from 10000 to");
  EXPECT_CONTAINS(redis("SCRIPT BUDGET MEMORY 2000000 INSTRUCTIONS"), "syntax error");
  EXPECT_EQ(redis("SCRIPT BUDGET script-memory-budget"), "[script-memory-budget 268435456]");
  EXPECT_EQ(redis("SCRIPT BUDGET INSTRUCTIONS 20000"), "OK");
  EXPECT_EQ(redis("SCRIPT BUDGET"), "[instructions :20000 memory :268435456]");
  EXPECT_CONTAINS(redis.eval("for i = 1, 1e5 do end"), "budget of 20000 instructions");
}

TEST(DeclaredKeys, TheRouteIsThatOfTheKeysAndHasABound) {
  ScriptHarness redis;
  const std::string body = redis->body_of({"EVAL_KEYS", "return 1", "1", "k"});
  const Command command{nullptr, as_bytes(body)};
  Route route;
  redis->service().route({&command, 1}, {&route, 1});
  EXPECT_EQ(route.first_class, route.last_class);
  EXPECT_LT(route.growth, 70'000U);
  EXPECT_CONTAINS(
      redis.eval("for i = 1, 1e5 do redis.call('RPUSH', KEYS[1], i) end", {"k"}, {}, "EVAL_KEYS"),
      "may add at most 64 KiB");
}

TEST(NestedCommands, OneLongStringCannotMakeARequestOfAnySize) {
  ScriptHarness redis;
  EXPECT_CONTAINS(redis.eval("local value, all = string.rep('v', 1e6), {} "
                             "for i = 1, 40 do all[2 * i - 1], all[2 * i] = 'k', value end "
                             "return redis.call('MSET', unpack(all))"),
                  "command is too large");
  EXPECT_EQ(redis("EXISTS k"), ":0");
}

TEST(DeclaredKeys, BothRowsRefuseOtherKeysAndIgnoreTheStoredBudgets) {
  ScriptHarness redis;
  redis("SCRIPT BUDGET INSTRUCTIONS 10000");
  for (const char* command : {"EVAL", "EVAL_KEYS"}) {
    for (const char* call : {"'GET', 'other'", "'DBSIZE'", "'SELECT', 1", "'RENAME', 'a', 'c'"}) {
      EXPECT_CONTAINS(redis.eval(kDeclared + "redis.call(" + call + ")", {"a", "b"}, {}, command),
                      "may touch only its KEYS");
    }
    EXPECT_EQ(
        redis.eval(kDeclared + "for i = 1, 1e5 do end return redis.call('MSET', 'a', 1, 'b', 2)",
                   {"b", "a"}, {}, command),
        "OK");
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
