// The limits that keep a short command from taking long.
#include "services/redis/keys/repeated_keys.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "services/kv/kv_glob.h"
#include "services/lua/script_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

class CommandLimitsTest : public testing::Test {
 protected:
  using Words = std::vector<std::string>;

  static Words with_repeated(Words words, std::size_t times, const Words& repeated) {
    for (; times > 0; --times) words.insert(words.end(), repeated.begin(), repeated.end());
    return words;
  }
  void lower_level() {
    redis_->set_feature_level(consensus::first_level_with(&Rules::bounds_commands) - 1);
  }
  std::string call_in_script(const Words& words) {
    return redis_.eval("return redis.pcall(unpack(ARGV))", {}, words);
  }

  ScriptHarness redis_;
};

TEST_F(CommandLimitsTest, OneLargeKeyCannotBeNamedThousandsOfTimes) {
  redis_("SETRANGE bits 1000000 x");
  redis_.eval("for i = 1, 5000 do redis.call('zadd', 'z', i, i) redis.call('pfadd', 'h', i) end");
  const auto commands = [](std::size_t times) {
    const std::string count = std::to_string(times);
    std::vector<Words> all{with_repeated({"BITOP", "OR", "result"}, times, {"bits"}),
                           with_repeated({"PFCOUNT"}, times, {"h"}),
                           with_repeated({"PFMERGE", "merged"}, times, {"h"})};
    for (const std::string name : {"ZUNION", "ZINTER", "ZDIFF"}) {
      all.push_back(with_repeated({name, count}, times, {"z"}));
      all.push_back(with_repeated({name + "STORE", "result", count}, times, {"z"}));
    }
    all.push_back(with_repeated({"ZINTERCARD", count}, times, {"z"}));
    return all;
  };
  for (const Words& words : commands(7'000)) {
    EXPECT_CONTAINS(redis_->run(words), "-ERR a key is named 7000 times");
    EXPECT_CONTAINS(call_in_script(words), "-ERR a key is named 7000 times");
  }
  EXPECT_EQ(redis_("EXISTS result merged"), ":0");
  for (const Words& words : commands(10)) EXPECT_NE(redis_->run(words)[0], '-') << words[0];
}

TEST_F(CommandLimitsTest, TheRepetitionsOfAllKeysAddUpFromTheFifthOn) {
  redis_("SETRANGE a 9999999 x");
  redis_("SETRANGE b 9999999 x");
  EXPECT_EQ(redis_->run(with_repeated({"BITOP", "OR", "c"}, 7, {"a", "b"})), ":10000000");
  const Words too_often = with_repeated({"BITOP", "OR", "c"}, 8, {"a", "b"});
  EXPECT_CONTAINS(redis_->run(too_often), "name each key once");
  lower_level();
  EXPECT_EQ(redis_->run(too_often), ":10000000");
}

TEST_F(CommandLimitsTest, SortDoesNotMultiplyLongWeightsOrManyPatterns) {
  redis_("SETRANGE weight:x 1000000 x");
  redis_->run(with_repeated({"RPUSH", "list"}, 2'000, {"x"}));
  EXPECT_CONTAINS(redis_("SORT list BY weight:*"), "-ERR repeated elements make SORT read");
  EXPECT_CONTAINS(redis_("SORT list BY weight:* ALPHA"), "-ERR repeated elements make SORT read");
  EXPECT_CONTAINS(
      redis_->run(with_repeated({"SORT", "list", "ALPHA", "STORE", "to"}, 501, {"GET", "#"})),
      "-ERR SORT with more than 32 GET patterns");
  EXPECT_EQ(redis_->run(with_repeated({"SORT", "list", "ALPHA", "STORE", "to"}, 33, {"GET", "#"})),
            ":66000");
  lower_level();
  EXPECT_EQ(redis_("SORT list BY weight:* ALPHA LIMIT 0 1"), "[x]");
}

TEST_F(CommandLimitsTest, EveryCommandRefusesAPatternThatIsTooLong) {
  for (const char* line : {"HSET h a 1", "SADD s a", "ZADD z 1 a"}) redis_(line);
  const std::vector<Words> commands{{"KEYS"},
                                    {"SCAN", "0", "MATCH"},
                                    {"HSCAN", "h", "0", "MATCH"},
                                    {"SSCAN", "s", "0", "MATCH"},
                                    {"ZSCAN", "z", "0", "MATCH"},
                                    {"PUBSUB", "CHANNELS"},
                                    {"PUBSUB", "SHARDCHANNELS"},
                                    {"FUNCTION", "LIST", "LIBRARYNAME"}};
  const std::string error = "-ERR pattern is too long: 4097 bytes, at most 4096";
  for (Words words : commands) {
    words.emplace_back(kPatternBytesMax, '*');
    EXPECT_EQ(redis_->run(words)[0], '[') << words[0];
    words.back() += '*';
    EXPECT_CONTAINS(redis_->run(words), error);
    if (words[0] == "FUNCTION") continue;
    EXPECT_CONTAINS(call_in_script(words), error);
  }
  const std::string pattern(kPatternBytesMax + 1, '*');
  const KvRequest scan{.op = KvOp::kScan, .value = as_bytes(pattern)};
  std::string body(kv::body_bytes(scan), '\0');
  kv::encode(scan, std::as_writable_bytes(std::span{body}));
  EXPECT_EQ(redis_->run_body(body).status, CommandStatus::kTooLarge);
  lower_level();
  EXPECT_EQ(redis_->run_body(body).status, CommandStatus::kOk);
  EXPECT_EQ(call_in_script({"SSCAN", "s", "0", "MATCH", pattern}), "[0 [a]]");
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
