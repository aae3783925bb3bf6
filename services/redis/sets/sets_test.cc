#include <random>
#include <set>

#include "services/kv/kv_bodies.h"
#include "services/redis/call.h"
#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

using Members = std::multiset<std::string>;

Members members_in(const std::string& shown) {
  std::istringstream words(shown.substr(1, shown.size() - 2));
  Members members;
  for (std::string word; words >> word;) members.insert(word);
  return members;
}

void add_members(RedisHarness& redis, const std::string& key, const Members& members) {
  std::vector<std::string> words{"SADD", key};
  words.insert(words.end(), members.begin(), members.end());
  if (!members.empty()) redis.run(words);
}

Members numbers_below(int count) {
  Members members;
  for (int i = 0; i < count; ++i) members.insert(std::to_string(i));
  return members;
}

TEST(Sets, AddFindAndRemoveMembers) {
  RedisHarness redis;
  EXPECT_EQ(redis("SADD s a b a"), ":2");
  EXPECT_EQ(redis("SMISMEMBER s a c"), "[:1 :0]");
  EXPECT_EQ(redis("SREM s b c"), ":1");
  EXPECT_EQ(redis("SSCAN s 0"), "[0 [a]]");
  redis.head().flags = kResp3;
  EXPECT_EQ(redis("SMEMBERS s"), "~[a]");
  EXPECT_EQ(redis("SUNION s t"), "~[a]");
  EXPECT_EQ(redis("SRANDMEMBER s -2"), "[a a]");
  EXPECT_EQ(redis("SPOP s 2"), "~[a]");
  EXPECT_EQ(redis.service().used_bytes(), 0U);
}

TEST(Sets, AMemberMovesOnlyBetweenSets) {
  RedisHarness redis;
  redis("HSET h f v");
  EXPECT_EQ(redis("SMOVE s h a"), ":0");
  redis("SADD s a b");
  EXPECT_EQ(redis("SMOVE s h a"), "-" + std::string(kWrongTypeError));
  EXPECT_EQ(redis("SMOVE s s a"), ":1");
  EXPECT_EQ(redis("SMOVE s t c"), ":0");
  EXPECT_EQ(redis("SMOVE s t a"), ":1");
  EXPECT_EQ(redis("SMEMBERS s"), "[b]");
  EXPECT_EQ(redis("SMEMBERS t"), "[a]");
}

TEST(Sets, EveryMemberIsPoppedOnce) {
  RedisHarness redis;
  add_members(redis, "s", numbers_below(1'000));
  Members popped{redis("SPOP s")};
  for (const int count : {0, 1, 20, 500, 477}) {
    Members some = members_in(redis("SPOP s " + std::to_string(count)));
    EXPECT_EQ(some.size(), static_cast<std::size_t>(count));
    popped.merge(some);
  }
  popped.insert(redis("SPOP s"));
  EXPECT_EQ(popped, numbers_below(1'000));
  EXPECT_EQ(redis("SPOP s"), "nil");
}

TEST(Sets, MembersStayIfTheReplyDoesNotFit) {
  RedisHarness redis(1U << 20U, 4'096);
  add_members(redis, "s", {std::string(5'000, 'a'), std::string(5'000, 'b')});
  for (const char* command : {"SPOP s", "SPOP s 1", "SPOP s 2", "SUNION s"}) {
    EXPECT_EQ(redis(command), "(too_large)");
  }
  EXPECT_EQ(redis("SCARD s"), ":2");
}

TEST(Sets, CombinationsAgreeWithAModel) {
  std::mt19937 random(1);
  RedisHarness redis;
  std::array<Members, 5> sets;
  for (std::size_t i = 1; i < sets.size(); ++i) {
    for (const std::string& number : numbers_below(600)) {
      const std::size_t padding = number.ends_with("00") ? 20'000 : 0;
      if (random() % 64 < i * i * i) sets[i].insert(std::string(padding, 'x') + number);
    }
    add_members(redis, std::to_string(i), sets[i]);
  }
  for (std::size_t choice = 0; choice < 125; ++choice) {
    const std::array<std::size_t, 3> chosen = {choice % 5, choice / 5 % 5, choice / 25};
    std::string keys;
    Members all;
    for (const std::size_t i : chosen) {
      keys.append(" ").append(std::to_string(i));
      all.insert(sets[i].begin(), sets[i].end());
    }
    Members in_any;
    Members in_all;
    Members in_first;
    for (auto at = all.begin(); at != all.end(); at = all.upper_bound(*at)) {
      in_any.insert(*at);
      if (all.count(*at) == 3) in_all.insert(*at);
      if (all.count(*at) == 1 && sets[chosen[0]].contains(*at)) in_first.insert(*at);
    }
    ASSERT_TRUE(members_in(redis("SUNION" + keys)) == in_any) << keys;
    ASSERT_TRUE(members_in(redis("SINTER" + keys)) == in_all) << keys;
    ASSERT_TRUE(members_in(redis("SDIFF" + keys)) == in_first) << keys;
  }
}

TEST(Sets, AnIntersectionIsCountedUpToALimit) {
  RedisHarness redis;
  redis("SADD s a b c d");
  redis("SADD t b c d e");
  EXPECT_EQ(redis("SINTERCARD 2 s t LIMIT 0"), ":3");
  EXPECT_EQ(redis("SINTERCARD 2 s t LIMIT 2"), ":2");
  EXPECT_EQ(redis("SINTERCARD 3 s t"), "-ERR Number of keys can't be greater than number of args");
  EXPECT_EQ(redis("SINTERCARD 1 s t"), "-ERR syntax error");
}

TEST(Sets, AStoredResultReplacesAnyKeyAndItsExpiryTime) {
  RedisHarness redis;
  redis.set_time(1'000);
  add_members(redis, "s", numbers_below(1'000));
  redis("SADD t 1 x");
  redis.run_body(kv::body_of({.op = KvOp::kExpire, .key = as_bytes("s"), .last = 50}));
  EXPECT_EQ(redis("SUNIONSTORE s s t"), ":1001");
  redis.set_time(2'000);
  redis.run_body(put_body("string", "v"));
  EXPECT_EQ(redis("SINTERSTORE t absent string"), "-" + std::string(kWrongTypeError));
  EXPECT_EQ(redis("SINTERSTORE string s t"), ":2");
  EXPECT_EQ(redis("SDIFFSTORE s t s"), ":0");
  EXPECT_EQ(redis("SCARD s"), ":0");
  EXPECT_EQ(members_in(redis("SMEMBERS string")), (Members{"1", "x"}));
}

TEST(Sets, AResultThatDoesNotFitLeavesTheDestinationAlone) {
  RedisHarness redis(100'000);
  for (int i = 0; i < 60; ++i) redis.run({"SADD", "s", std::string(1'000 + i, 'm')});
  redis("SADD t a");
  EXPECT_EQ(redis("SUNIONSTORE t s"), "(no_space)");
  EXPECT_EQ(redis("SMEMBERS t"), "[a]");
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
