// From feature level 8 on, a key with an expiry time also counts its place in the index of those.
#include <gtest/gtest.h>

#include "services/redis/redis_harness.h"
#include "statemachine/batch/router.h"

namespace annulus::statemachine::kv {
namespace {

using redis::RedisHarness;

constexpr std::uint16_t kWeighingLevel = first_level_with(&Rules::weighs_expiry_index);
constexpr std::uint16_t kEarlierLevel = kWeighingLevel - 1;

/// Runs a command for new keys until the store is full, and returns how many it has stored.
int fill_with_keys(RedisHarness& redis, const std::string& command, const std::string& rest) {
  int count = 0;
  while (redis(command + " " + std::to_string(count) + " " + rest) != "(no_space)") ++count;
  return count;
}

TEST(KvIndexWeight, EveryWayToGainOrLoseAnExpiryTimeCountsFromLevel8) {
  const std::vector<std::pair<std::string, std::uint64_t>> expiring_after = {
      {"SET a 1 EX 9", 1},
      {"SET a 22 EX 5", 1},
      {"SET b 1", 1},
      {"EXPIRE b 9", 2},
      {"PERSIST b", 1},
      {"GETEX b EX 9", 2},
      {"SET b 1", 1},
      {"COPY a c", 2},
      {"RENAME c a", 1},
      {"SADD s 1", 1},
      {"EXPIRE s 9", 2},
      {"COPY s t", 3},
      {"MOVE t 1", 3},
      {"SREM s 1", 2},
      {"MSETEX 3 x 1 y 1 z 1 EX 1", 5},
      {"DEL x", 4},
      {"HSETEX h EX 9 FIELDS 1 f 1", 4},
      {"FLUSHDB", 1},
      {"SET a 1 EX 9", 2},
      {"FLUSHALL", 0}};
  for (const bool is_translated_by_replica : {false, true}) {
    RedisHarness earlier;
    RedisHarness redis;
    earlier.set_feature_level(kEarlierLevel);
    if (is_translated_by_replica) redis.translate_on_replica();
    for (const auto& [command, expiring] : expiring_after) {
      EXPECT_EQ(redis(command), earlier(command)) << command;
      const std::uint64_t index = expiring * kIndexWeight;
      EXPECT_EQ(redis.service().used_bytes(), earlier.service().used_bytes() + index) << command;
      EXPECT_EQ(earlier.service().uncounted_bytes(), index) << command;
      EXPECT_EQ(redis.service().uncounted_bytes(), 0U);
    }
  }
}

TEST(KvIndexWeight, TheLimitHoldsFewerExpiringKeys) {
  for (const std::uint16_t level : {kEarlierLevel, kWeighingLevel}) {
    RedisHarness redis(7'200);
    redis.set_feature_level(level);
    EXPECT_EQ(fill_with_keys(redis, "SET", "v EX 9"), level == kEarlierLevel ? 180 : 100);
    EXPECT_EQ(redis("SET 0 w EX 5"), "OK") << "a key that keeps its size needs no room";
  }
}

TEST(KvIndexWeight, KeysOfTheEarlierLevelCountAfterTheUpgradeUntilTheyExpire) {
  RedisHarness redis(4'000);
  redis.set_feature_level(kEarlierLevel);
  for (int i = 0; i < 60; ++i) redis("SET " + std::to_string(i) + " v PX 5");
  EXPECT_EQ(redis.service().room(), 1'600U);
  redis.set_feature_level(kWeighingLevel);
  EXPECT_EQ(redis.service().used_bytes(), 60 * (40 + kIndexWeight));
  EXPECT_EQ(redis("SET new v"), "(no_space)");
  redis.set_time(redis.head().time + 10);
  EXPECT_EQ(redis.service().used_bytes(), 0U);
}

TEST(KvIndexWeight, TheHeadroomGivesEveryKeyOfAFullStoreATtl) {
  RedisHarness redis(4'000);
  const int count = fill_with_keys(redis, "SET", "a-value-of-14b");
  for (int i = 0; i < count; ++i) {
    ASSERT_EQ(redis("EXPIRE " + std::to_string(i) + " 9"), ":1") << i << " of " << count;
  }
}

TEST(KvIndexWeight, RestoreOfTheLongestKeyStaysWithinItsBound) {
  RedisHarness redis;
  redis("SET source v");
  const std::string reply = redis.run_body(redis.body_of({"DUMP", "source"})).bytes;
  const std::size_t begin = reply.find('\n') + 1;
  const std::string key(kKeyBytesMax, 'k');
  EXPECT_EQ(redis.run({"RESTORE", key, "900", reply.substr(begin, reply.size() - begin - 2)}),
            "OK");
  EXPECT_EQ(redis.run({"MEMORY", "USAGE", key}),
            ":" + std::to_string(entry_weight(kKeyBytesMax, 1 + KvEntry::kExtensionBytes) +
                                 kIndexWeight));
}

TEST(KvIndexWeight, Level7AcceptsWhatClientsOfThatLevelDeclare) {
  RedisHarness redis;
  redis.use_hash_tags();
  std::vector<std::string> words = {"MSETEX", "9"};
  for (int i = 0; i < 9; ++i)
    words.insert(words.end(), {"{t}" + std::to_string(i), std::string(30, 'v')});
  words.insert(words.end(), {"EX", "9"});
  const std::string body = redis.body_of(words);
  const std::vector<Service*> services = {nullptr, &redis.service()};
  const Router router(services);
  const AtomicCommand command{1, as_bytes(body)};
  const Route route = router.route(command);
  EXPECT_TRUE(router.is_declarable_under({kEarlierLevel}, command, route));
  EXPECT_FALSE(router.is_declarable_under({kWeighingLevel}, command, route));
}

}  // namespace
}  // namespace annulus::statemachine::kv
