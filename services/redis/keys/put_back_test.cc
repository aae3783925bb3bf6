#include "services/redis/keys/put_back.h"

#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

TEST(PutBack, APopNotesTheExpiryTimeOnlyForASenderThatWaitsFromLevel8On) {
  RedisHarness redis;
  redis.set_time(1'000);
  const auto note_of = [&redis](const std::vector<std::string>& pop, bool expires = true) {
    const std::uint8_t flags = std::exchange(redis.head().flags, 0);
    redis("DEL k");
    redis(pop[0].starts_with("BZ") ? "ZADD k 1 a" : "RPUSH k a");
    if (expires) redis("PEXPIRE k 50");
    redis.head().flags = flags;
    const Answer answer = redis.run_body(redis.body_of(pop));
    std::string_view reply = answer.bytes;
    const std::string note(take_expiry_note(reply));
    EXPECT_TRUE(reply.starts_with('*')) << reply;
    return note;
  };
  EXPECT_EQ(note_of({"BLPOP", "k", "0"}), "0");
  redis.head().flags = kMayBlock;
  EXPECT_EQ(note_of({"BLPOP", "k", "0"}, false), "0");
  EXPECT_EQ(note_of({"BRPOP", "none", "k", "0"}), "1050");
  EXPECT_EQ(note_of({"BLMPOP", "0", "1", "k", "LEFT"}), "1050");
  EXPECT_EQ(note_of({"BZPOPMIN", "k", "0"}), "1050");
  EXPECT_EQ(note_of({"BZMPOP", "0", "1", "k", "MAX"}), "1050");
  redis.set_feature_level(7);
  EXPECT_EQ(note_of({"BLPOP", "k", "0"}), "0");
  EXPECT_TRUE(redis("put-back k 0 LEFT a").starts_with("-ERR"));
  EXPECT_EQ(redis("EXISTS k"), ":0");
}

TEST(PutBack, OnlyAnAbsentKeyGetsTheExpiryTime) {
  RedisHarness redis;
  redis.set_time(1'000);
  EXPECT_EQ(redis("put-back l 1050 LEFT b a"), "OK");
  EXPECT_EQ(redis("put-back l 1010 RIGHT c"), "OK");
  EXPECT_EQ(redis("LRANGE l 0 -1"), "[a b c]");
  EXPECT_EQ(redis("PTTL l"), ":50");
  EXPECT_EQ(redis("put-back z 1020 SCORED 1 a"), "OK");
  EXPECT_EQ(redis("put-back z 0 SCORED 2 a inf b"), "OK");
  EXPECT_EQ(redis("ZRANGE z 0 -1 WITHSCORES"), "[a 1 b inf]");
  EXPECT_EQ(redis("PTTL z"), ":20");
  EXPECT_EQ(redis("put-back expired 1000 LEFT a"), "OK");
  EXPECT_EQ(redis("EXISTS expired"), ":0");
}

TEST(PutBack, UsesTheHeadroomOfAFullStore) {
  RedisHarness redis(100'000);
  const std::string element(1'000, 'x');
  while (redis.run({"RPUSH", "l", element}) != "(no_space)") {
  }
  EXPECT_EQ(redis.run({"put-back", "l", "0", "LEFT", element}), "OK");
  EXPECT_EQ(redis.run({"put-back", "z", "0", "SCORED", "1", element}), "OK");
}

TEST(PutBack, RefusesBadArgumentsAndIsUnknownToScripts) {
  RedisHarness redis;
  for (const char* command : {"put-back k -1 LEFT a", "put-back k 0 UP a", "put-back k 0 SCORED 1",
                              "put-back k 0 SCORED 1 a nan b"}) {
    EXPECT_EQ(redis(command), "-" + std::string(kSyntaxError));
  }
  EXPECT_TRUE(redis.run({"EVAL", "return redis.call('put-back', 'k', 0, 'LEFT', 'a')", "1", "k"})
                  .contains("Unknown Redis command"));
  EXPECT_EQ(redis("EXISTS k"), ":0");
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
