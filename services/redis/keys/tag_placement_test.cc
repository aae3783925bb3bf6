#include <set>

#include "services/kv/kv_tag.h"
#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

TEST(HashTags, ATagIsFoundAtEveryOffsetOfKeysOfEveryLength) {
  const std::uint32_t class_of_tag = class_of(dataplane::hash_bytes(as_bytes("t")));
  const auto placed = [](const std::string& key) { return place_hash(as_bytes(key), true); };
  const auto plain = [](const std::string& key) { return place_hash(as_bytes(key), false); };
  for (std::size_t size = 0; size < 150; ++size) {
    const std::string base(size, 'k');
    ASSERT_EQ(placed(base), plain(base)) << size;
    for (std::size_t at = 0; at + 3 <= size; ++at) {
      const std::string tagged = std::string(base).replace(at, 3, "{t}");
      ASSERT_EQ(class_of(placed(tagged)), class_of_tag) << tagged;
      ASSERT_EQ(placed(tagged) << 8U, plain(tagged) << 8U) << tagged;
      for (const char* no_tag : {"{}}", "}t{"}) {
        const std::string key = std::string(base).replace(at, 3, no_tag);
        ASSERT_EQ(placed(key), plain(key)) << key;
      }
    }
  }
}

TEST(HashTags, ConvertedKeysShareAClassAndDatabasesCanBeSwapped) {
  RedisHarness redis;
  redis("SET {q}:text v");
  redis("RPUSH {q}:list a b");
  redis.use_hash_tags();
  const std::string body = redis.body_of({"LMOVE", "{q}:list", "{q}:other", "LEFT", "LEFT"});
  const KeyClasses classes = redis.service().needs({nullptr, as_bytes(body)});
  EXPECT_EQ(classes.first, classes.last);
  redis.head().database = 1;
  redis("SET {q}:list one");
  EXPECT_EQ(redis("SWAPDB 0 1"), "OK");
  EXPECT_EQ(redis("GET {q}:text"), "v");
  EXPECT_EQ(redis("LRANGE {q}:list 0 -1"), "[a b]");
  redis.head().database = 0;
  EXPECT_EQ(redis("GET {q}:list"), "one");
}

TEST(HashTags, RandomKeysVaryIfAllHaveOneTag) {
  RedisHarness redis;
  redis.use_hash_tags();
  EXPECT_EQ(redis("RANDOMKEY"), "nil");
  for (int i = 0; i < 200; ++i) redis.run({"SET", "{q}:" + std::to_string(i), "v"});
  std::set<std::string> drawn;
  for (int i = 0; i < 50; ++i) drawn.insert(redis("RANDOMKEY"));
  EXPECT_GT(drawn.size(), 25U);
  EXPECT_TRUE(redis.run({"EVAL", "return redis.call('randomkey')", "0"}).find("{q}:") !=
              std::string::npos);
}

// The harness counts no effects for a command after which the class needs an image.
TEST(HashTags, AScriptRenamesALongListWithoutAnImageOfItsClass) {
  for (const int level : {3, 4}) {
    RedisHarness redis;
    redis.use_hash_tags();
    redis.set_feature_level(static_cast<std::uint16_t>(level));
    for (int i = 0; i < 100; ++i) redis.run({"RPUSH", "{q}:wait", std::string(1'000, 'j')});
    redis("SET {q}:paused old");
    const std::uint64_t before = redis.effect_bytes();
    EXPECT_EQ(redis.run({"EVAL", "return redis.call('RENAME', KEYS[1], KEYS[2])", "2", "{q}:wait",
                         "{q}:paused"}),
              "OK");
    EXPECT_EQ(redis.effect_bytes() > before, level == 4);
    EXPECT_LT(redis.effect_bytes() - before, 1'000U);
    EXPECT_EQ(redis("LLEN {q}:paused"), ":100");
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
