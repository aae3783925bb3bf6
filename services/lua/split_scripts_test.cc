// What happens to stored scripts and functions when a store is split.
#include "consensus/membership/partitions.h"
#include "services/lua/internal_commands.h"
#include "services/lua/script_store.h"
#include "services/lua/sha1.h"
#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// The parameter is the first class of the quarter that the store keeps.
class SplitScriptsTest : public testing::TestWithParam<std::uint32_t> {
 protected:
  SplitScriptsTest() {
    service_.use_hash_tags();
    harness_.set_feature_level(first_level_with(&consensus::Rules::can_grow));
    while (!kept_.has(class_of(KvTable::hash_of(as_bytes(key_))))) key_ += 'k';
    run({"FUNCTION", "LOAD",
         "#!lua name=l\nredis.register_function('f', function() return 3 end)"});
    run({"SCRIPT", "LOAD", "return 1"});
    eval("return 2");
  }
  std::string run(const std::vector<std::string>& words) {
    return harness_.run(service_, encoder_.body_of(words)).bytes;
  }
  std::string eval(const std::string& text) { return run({"EVAL", text, "1", key_}); }
  std::string evalsha(const std::string& text, const std::string& argument = "") {
    return run({"EVALSHA", std::string(lua::sha1(text).text()), "1", key_, argument});
  }
  void split() {
    service_.prepare_split(kept_);
    service_.hold(kept_);
  }
  std::vector<ContentHash> hashes() {
    std::vector<ContentHash> per_class(kKeyClasses);
    service_.hashes(per_class);
    return per_class;
  }

  const KeyClasses kept_{GetParam(), GetParam() + 63};
  std::string key_ = "k";
  RedisHarness encoder_;
  ServiceHarness harness_;
  KvService service_{{.limit_bytes = 1U << 24U}};
};
INSTANTIATE_TEST_SUITE_P(EachQuarter, SplitScriptsTest, testing::Values(0, 64, 128, 192));

TEST_P(SplitScriptsTest, TheyAreKeptAndOnlyEvaluatedOnesAreEvicted) {
  split();
  EXPECT_EQ(evalsha("return 1") + evalsha("return 2") + run({"FCALL", "f", "1", key_}),
            ":1\r\n:2\r\n:3\r\n");
  for (std::uint64_t i = 0; i < lua::ScriptStore::kEvictableScriptsMax; ++i) {
    eval("return -" + std::to_string(i));
  }
  EXPECT_EQ(evalsha("return 1"), ":1\r\n");
  EXPECT_TRUE(evalsha("return 2").starts_with("-NOSCRIPT"));
  EXPECT_TRUE(hashes_agree(service_));
}

TEST_P(SplitScriptsTest, FromLevel6AnyGroupStoresATextOfTheProxyUntilItIsEvicted) {
  split();
  const std::string store(lua::kStoreTextCommand);
  run({store, "return 5"});
  EXPECT_TRUE(evalsha("return 5").starts_with("-NOSCRIPT"));
  EXPECT_TRUE(eval("return redis.pcall('" + store + "')").starts_with("-ERR Unknown"));
  harness_.set_feature_level(first_level_with(&consensus::Rules::stores_script_texts));
  run({store, "return 1"});
  run({store, "return 5"});
  EXPECT_EQ(evalsha("return 5"), ":5\r\n");
  for (std::uint64_t i = 0; i < lua::ScriptStore::kEvictableScriptsMax; ++i) {
    run({store, "return -" + std::to_string(i)});
  }
  EXPECT_EQ(evalsha("return 1"), ":1\r\n");
  EXPECT_TRUE(evalsha("return 5").starts_with("-NOSCRIPT"));
}

TEST_P(SplitScriptsTest, HoldingChangesNoClassThatStays) {
  const std::vector<ContentHash> before = hashes();
  service_.hold({0, kKeyClasses - 1});
  EXPECT_EQ(hashes(), before);
}

TEST_P(SplitScriptsTest, ARefusedScriptIsNeitherStoredNorCountedAsUsed) {
  const std::string call = "redis.pcall(ARGV[1])";
  run({"EVAL", call, "1", key_, "PING"});
  eval("return 4");
  split();
  const std::vector<ContentHash> before = hashes();
  for (const std::string command : {"DBSIZE", "RANDOMKEY", "FLUSHDB", "FLUSHALL"}) {
    EXPECT_TRUE(evalsha(call, command).starts_with("-CROSSSLOT")) << command;
    EXPECT_TRUE(eval("redis.call('INCR', KEYS[1]) redis.pcall('" + command + "')")
                    .starts_with("-CROSSSLOT"));
  }
  EXPECT_EQ(hashes(), before);
  evalsha(call, "PING");
  EXPECT_NE(hashes(), before);
  harness_.set_feature_level(first_level_with(&consensus::Rules::can_grow) - 1);
  EXPECT_EQ(eval("return redis.call('DBSIZE')"), ":0\r\n");
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
