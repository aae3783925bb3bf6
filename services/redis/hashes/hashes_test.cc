#include <set>

#include "services/kv/kv_bodies.h"
#include "services/redis/elements.h"
#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

TEST(Hashes, StoreReadAndRemoveFields) {
  RedisHarness redis;
  EXPECT_EQ(redis("HSET h a 1 b 2 a 3"), ":2");
  EXPECT_EQ(redis("HSETNX h a 4"), ":0");
  EXPECT_EQ(redis("HMGET h a c b"), "[3 nil 2]");
  EXPECT_EQ(redis("HSET h a 1 b"), "-ERR wrong number of arguments for 'hset' command");
  EXPECT_EQ(redis("HDEL h b c"), ":1");
  redis.head().flags = kResp3;
  EXPECT_EQ(redis("HGETALL h"), "{a 3}");
  EXPECT_EQ(redis("HDEL h a"), ":1");
  EXPECT_EQ(redis.service().used_bytes(), 0U);
}

TEST(Hashes, ASmallOneKeepsTheOrderOfInsertion) {
  RedisHarness redis;
  redis("HSET h one 1 two 2 three 3");
  redis("HINCRBY h four 4");
  redis("HSETNX h five 5");
  redis("HSET h two zwei");
  redis("HDEL h one");
  redis("HINCRBYFLOAT h one 1");
  const std::string all = "[two zwei three 3 four 4 five 5 one 1]";
  EXPECT_EQ(redis("HGETALL h"), all);
  EXPECT_EQ(redis("HSCAN h 4000000000 COUNT 1"), "[0 " + all + "]");
  redis("COPY h copy");
  EXPECT_EQ(redis("HGETALL copy"), all);
  EXPECT_EQ(redis.run({"RESTORE", "restored", "0", redis("DUMP h")}), "OK");
  EXPECT_EQ(redis("HGETALL restored"), all);
  redis("RPUSH l h");
  for (const std::string field : {"three", "four", "five", "one"}) {
    EXPECT_EQ(redis("SORT l BY nosort GET *->" + field), "[" + redis("HGET h " + field) + "]");
  }
}

TEST(Hashes, AllFieldsAreFoundWhileAHashGrowsAndShrinks) {
  for (const bool grows_by_value : {false, true}) {
    RedisHarness redis;
    const int fields = grows_by_value ? 50 : 300;
    const auto expect_fields = [&](int count) {
      for (int i = 0; i < count; ++i)
        ASSERT_EQ(redis("HEXISTS h f" + std::to_string(i)), ":1") << i;
    };
    for (int i = 0; i < fields; ++i) redis("HSET h f" + std::to_string(i) + " v");
    if (grows_by_value) redis("HSET h f7 " + std::string(3'000, 'v'));
    expect_fields(fields);
    redis("HSET h f7 v");
    for (int i = 20; i < fields; ++i) redis("HDEL h f" + std::to_string(i));
    expect_fields(20);
    redis("HSET h last v");
    EXPECT_TRUE(redis("HKEYS h").ends_with(" last]"));
  }
}

TEST(Hashes, AnEndedScriptRestoresTheOrderOfAHashThatItMadeLarge) {
  RedisHarness redis;
  redis("HSET h one 1 two 2 three 3 four 4");
  redis("SCRIPT BUDGET instructions 100000");
  const std::string script = "for i = 1, 1e9 do redis.call('HSET', KEYS[1], i, 'value') end";
  EXPECT_PRED_FORMAT2(testing::IsSubstring, "undone", redis.run({"EVAL", script, "1", "h"}));
  EXPECT_EQ(redis("HKEYS h"), "[one two three four]");
}

TEST(Hashes, Level2SortsTheFieldsAndLevel3AddsBehindThem) {
  RedisHarness redis;
  redis.set_feature_level(2);
  redis("HSET h one 1 two 2 three 3");
  redis("HSET reversed three 3 two 2 one 1");
  const std::string sorted = redis("HKEYS h");
  EXPECT_EQ(redis("HKEYS reversed"), sorted);
  redis.set_feature_level(3);
  EXPECT_EQ(redis("HSET h two 2 four 4"), ":1");
  EXPECT_EQ(redis("HKEYS h"), sorted.substr(0, sorted.size() - 1) + " four]");
}

TEST(Hashes, APieceOfASmallOneHasTheFieldsFromItsCursorOn) {
  RedisHarness redis;
  std::vector<std::string> fields;
  for (int i = 10; i < 40; ++i)
    redis("HSET h " + fields.emplace_back("field" + std::to_string(i)) + " v");
  for (const std::string& first : fields) {
    const std::string piece = redis("DUMP.PIECE h " + std::to_string(element_hash(first)));
    for (const std::string& field : fields) {
      ASSERT_EQ(piece.find(field) != std::string::npos, element_hash(field) >= element_hash(first))
          << field << " from " << first;
    }
  }
}

TEST(Hashes, AddToNumbers) {
  RedisHarness redis;
  EXPECT_EQ(redis("HINCRBY h n 9223372036854775807"), ":9223372036854775807");
  EXPECT_EQ(redis("HINCRBY h n 1"), "-ERR increment or decrement would overflow");
  EXPECT_EQ(redis("HINCRBYFLOAT h f 10.5"), "10.5");
  EXPECT_EQ(redis("HINCRBYFLOAT h f 0.1"), "10.6");
  EXPECT_EQ(redis("HINCRBY h f 1"), "-ERR hash value is not an integer");
  EXPECT_EQ(redis("HINCRBYFLOAT h huge 1e4000").size(), 4'000U);
}

TEST(Hashes, AScanReturnsEveryFieldThatStays) {
  RedisHarness redis;
  for (int i = 0; i < 1'000; ++i) redis("HSET h stays" + std::to_string(i) + " v");
  std::set<std::string> seen;
  std::string cursor = "0";
  int calls = 0;
  do {
    std::istringstream reply(redis("HSCAN h " + cursor + " MATCH stays* COUNT 20"));
    reply.ignore() >> cursor;
    reply.ignore(2);
    for (std::string field, value; reply >> field >> value;) seen.insert(field);
    redis("HSET h new" + std::to_string(++calls) + " v");
  } while (cursor != "0");
  EXPECT_EQ(seen.size(), 1'000U);
  EXPECT_GE(calls, 50);
}

TEST(Hashes, RandomFieldsRepeatOnlyForANegativeCount) {
  RedisHarness redis;
  redis("HSET h a 1");
  EXPECT_EQ(redis("HRANDFIELD h 3 WITHVALUES"), "[a 1]");
  EXPECT_EQ(redis("HRANDFIELD h -3"), "[a a a]");
  EXPECT_EQ(redis("HRANDFIELD h -4000000000000"), "(too_large)");
}

// Reading the value for each field would copy a terabyte.
TEST(Hashes, RandomFieldsAreChosenWithoutReadingTheirValues) {
  RedisHarness redis;
  redis.run({"HSET", "h", "a", std::string(8U << 20U, 'v')});
  EXPECT_EQ(redis("HRANDFIELD h -4000000000000"), "(too_large)");
  EXPECT_EQ(redis("HRANDFIELD h -2"), "[a a]");
  EXPECT_EQ(redis("HKEYS h"), "[a]");
}

TEST(Hashes, ASumWhoseReplyDoesNotFitIsNotStored) {
  RedisHarness redis(1U << 20U, 4'096);
  EXPECT_EQ(redis("HINCRBYFLOAT h f 1e4500"), "(too_large)");
  EXPECT_EQ(redis("HLEN h"), ":0");
}

TEST(RedisCommands, StringsAndCollectionsRefuseEachOthersCommands) {
  RedisHarness redis;
  redis.run({"HSET", "h", "a", std::string(5'000, 'v')});
  EXPECT_EQ(redis.run_body(key_body(KvOp::kRead, "h")).status, CommandStatus::kWrongType);
  EXPECT_EQ(redis.run_body(key_body(KvOp::kIncrement, "h")).status, CommandStatus::kWrongType);
  EXPECT_EQ(redis.run_body(put_body("h", "v")), kDone);
  EXPECT_EQ(redis("HLEN h"), "-" + std::string(kWrongTypeError));
  EXPECT_EQ(redis.service().used_bytes(), entry_weight(1, 1));
}

TEST(RedisCommands, ACollectionKeepsItsExpiryTimeWhileItChanges) {
  RedisHarness redis;
  redis.set_time(1'000);
  redis("HSET h a 1");
  EXPECT_EQ(redis.run_body(kv::body_of({.op = KvOp::kExpire, .key = as_bytes("h"), .last = 50})),
            kDone);
  redis.run({"HSET", "h", "b", std::string(5'000, 'v')});
  redis.set_time(1'049);
  EXPECT_EQ(redis("HLEN h"), ":2");
  redis.set_time(1'050);
  EXPECT_EQ(redis.service().used_bytes(), 0U);
}

TEST(RedisCommands, DatabasesAndTheEmptyKeyAreApart) {
  RedisHarness redis;
  redis.run({"HSET", "", "a", "empty"});
  redis("HSET h a zero");
  redis.head().database = 15;
  redis("HSET h a fifteen");
  EXPECT_EQ(redis.run({"HGET", "", "a"}), "nil");
  redis.head().database = 0;
  EXPECT_EQ(redis("HGET h a"), "zero");
  EXPECT_EQ(redis.run({"HGET", "", "a"}), "empty");
  EXPECT_EQ(redis.run({"HLEN", std::string(StoredKey(15, "h").text())}), ":0");
  EXPECT_TRUE(redis.run({"HLEN", std::string(1'025, 'k')}).starts_with("-ERR key is too long"));
}

TEST(RedisCommands, AFullStoreRefusesGrowthButNotRemoval) {
  RedisHarness redis(100'000);
  int fields = 0;
  while (redis.run({"HSET", "h", std::to_string(fields), std::string(900, 'v')}) == ":1") ++fields;
  EXPECT_GT(fields, 100);
  EXPECT_LE(redis.service().used_bytes(), 100'000U);
  EXPECT_EQ(redis.run({"HSET", "h", "a", std::string(900, 'v')}), "(no_space)");
  EXPECT_EQ(redis("HDEL h 0 1 2"), ":3");
}

TEST(RedisCommands, BodiesThatNameNoCommandAreMalformed) {
  RedisHarness redis;
  EXPECT_EQ(redis("HGET h"), "(malformed)");
  EXPECT_EQ(redis("NOSUCH h"), "(malformed)");
  const std::string body = redis.body_of({"HGET", "h", "a"});
  for (std::size_t bytes = 1; bytes < body.size(); ++bytes) {
    EXPECT_EQ(redis.run_body(body.substr(0, bytes)).status, CommandStatus::kMalformed);
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
