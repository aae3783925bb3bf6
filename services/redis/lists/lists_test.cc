#include <deque>
#include <random>

#include "services/kv/kv_bodies.h"
#include "services/redis/call.h"
#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

TEST(Lists, PushAndPopAtBothEnds) {
  RedisHarness redis;
  EXPECT_EQ(redis("LPUSHX l a"), ":0");
  EXPECT_EQ(redis("LPUSH l b a"), ":2");
  EXPECT_EQ(redis("RPUSHX l c d e"), ":5");
  EXPECT_EQ(redis("LPOP l"), "a");
  EXPECT_EQ(redis("LPOP l 0"), "[]");
  EXPECT_EQ(redis("LPOP l -1"), "-ERR value is out of range, must be positive");
  EXPECT_EQ(redis("RPOP l 2"), "[e d]");
  EXPECT_EQ(redis("LPOP l 9223372036854775807"), "[b c]");
  EXPECT_EQ(redis("RPOP l"), "nil");
  EXPECT_EQ(redis.service().used_bytes(), 0U);
}

TEST(Lists, IndexesCountFromEitherEnd) {
  RedisHarness redis;
  EXPECT_EQ(redis("LSET l 0 x"), "-ERR no such key");
  redis("RPUSH l a b c d");
  EXPECT_EQ(redis("LINDEX l -4"), "a");
  EXPECT_EQ(redis("LINDEX l -5"), "nil");
  EXPECT_EQ(redis("LINDEX l -9223372036854775808"), "nil");
  EXPECT_EQ(redis("LSET l 4 x"), "-ERR index out of range");
  EXPECT_EQ(redis("LSET l -1 x"), "OK");
  EXPECT_EQ(redis("LRANGE l -9223372036854775808 9223372036854775807"), "[a b c x]");
  EXPECT_EQ(redis("LRANGE l 0 -5"), "[]");
  EXPECT_EQ(redis("LTRIM l 1 -2"), "OK");
  EXPECT_EQ(redis("LRANGE l 0 -1"), "[b c]");
  EXPECT_EQ(redis("LTRIM l 2 5"), "OK");
  EXPECT_EQ(redis.service().used_bytes(), 0U);
}

TEST(Lists, FindInsertAndRemoveByValue) {
  RedisHarness redis;
  redis("RPUSH l x x a x b x x");
  EXPECT_EQ(redis("LPOS l x RANK 3"), ":3");
  EXPECT_EQ(redis("LPOS l x RANK -2 COUNT 2"), "[:5 :3]");
  EXPECT_EQ(redis("LPOS l x COUNT 0 MAXLEN 4"), "[:0 :1 :3]");
  EXPECT_EQ(redis("LPOS l x RANK -9223372036854775808"), "nil");
  EXPECT_EQ(redis("LREM l -3 x"), ":3");
  EXPECT_EQ(redis("LREM l 1 x"), ":1");
  EXPECT_EQ(redis("LINSERT l AFTER b x"), ":4");
  EXPECT_EQ(redis("LINSERT l BEFORE y z"), ":-1");
  EXPECT_EQ(redis("LRANGE l 0 -1"), "[x a b x]");
  EXPECT_EQ(redis("LREM l 0 x"), ":2");
}

TEST(Lists, SeveralKeysAreTriedInTheirOrder) {
  RedisHarness redis;
  redis("RPUSH b 1 2 3 4");
  redis("HSET h f v");
  EXPECT_EQ(redis("BRPOP a b h 0"), "[b 4]");
  EXPECT_EQ(redis("LMPOP 2 a b LEFT"), "[b [1]]");
  EXPECT_EQ(redis("BLPOP a h b 0"), "-" + std::string(kWrongTypeError));
  EXPECT_EQ(redis("LMOVE b h LEFT LEFT"), "-" + std::string(kWrongTypeError));
  EXPECT_EQ(redis("LMPOP 9223372036854775807 b LEFT"), "-ERR syntax error");
  EXPECT_EQ(redis("LMPOP 1 b LEFT COUNT 1 COUNT 1"), "-ERR syntax error");
  EXPECT_EQ(redis("BLMPOP 0 2 a b RIGHT COUNT 5"), "[b [3 2]]");
}

TEST(Lists, BlockingCommandsWaitOnlyIfTheSenderCan) {
  RedisHarness redis;
  for (const char* command : {"BLPOP a b 1.5", "BRPOP a 1.5", "BLMPOP 1.5 1 a LEFT",
                              "BLMOVE a b LEFT RIGHT 1.5", "BRPOPLPUSH a b 1.5"}) {
    redis.head().flags = 0;
    EXPECT_EQ(redis(command), "nil");
    redis.head().flags = kMayBlock;
    EXPECT_EQ(redis(command), "(not_found)");
  }
  const Answer answer = redis.run_body(redis.body_of({"BLMOVE", "a", "b", "LEFT", "LEFT", "1.5"}));
  ASSERT_GE(answer.bytes.size(), sizeof(BlockedHead));
  EXPECT_EQ(reinterpret_cast<const BlockedHead*>(answer.bytes.data())->timeout_ms, 1'500U);
  EXPECT_EQ(redis("LMPOP 1 a LEFT"), "nil");
  EXPECT_EQ(redis("RPOPLPUSH a b"), "nil");
  EXPECT_EQ(redis("BLPOP a -1"), "-ERR timeout is negative");
}

TEST(Lists, ARotatedListKeepsItsExpiryTime) {
  RedisHarness redis;
  redis.set_time(1'000);
  redis("RPUSH l a");
  redis.run_body(kv::body_of({.op = KvOp::kExpire, .key = as_bytes("l"), .last = 50}));
  EXPECT_EQ(redis("RPOPLPUSH l l"), "a");
  redis.set_time(1'050);
  EXPECT_EQ(redis("LLEN l"), ":0");
}

TEST(Lists, ElementsStayIfTheReplyDoesNotFit) {
  RedisHarness redis(1U << 20U, 4'096);
  redis.run({"RPUSH", "l", "a", std::string(5'000, 'x')});
  for (const char* command : {"RPOP l", "LPOP l 2", "BRPOP l 0", "LMPOP 1 l RIGHT", "RPOPLPUSH l m",
                              "LMOVE l l RIGHT LEFT"}) {
    EXPECT_EQ(redis(command), "(too_large)");
  }
  EXPECT_EQ(redis("LLEN l"), ":2");
  EXPECT_EQ(redis("LINDEX l 0"), "a");
}

TEST(Lists, AMoveNeedsNoRoomForItsElement) {
  RedisHarness redis(100'000);
  const std::string element(30'000, 'x');
  redis.run({"RPUSH", "waiting", element});
  while (redis.run({"RPUSH", "other", std::string(500, 'o')}) != "(no_space)") continue;
  EXPECT_EQ(redis("RPOPLPUSH waiting active"), element);
}

TEST(Lists, AMoveMayUseTheHeadroomFromFeatureLevel3On) {
  RedisHarness redis(100'000);
  while (redis("LPUSH waiting job") != "(no_space)") continue;
  const std::string move = "RPOPLPUSH waiting " + std::string(900, 'a');
  redis.set_feature_level(2);
  EXPECT_EQ(redis(move), "(no_space)");
  redis.set_feature_level(3);
  EXPECT_EQ(redis(move), "job");
  EXPECT_EQ(redis("LPUSH waiting job"), "(no_space)");
}

/// The harness checks the growth bound while the lists appear, vanish and change their form.
TEST(Lists, MovesAgreeWithAModel) {
  RedisHarness redis;
  redis.head().database = 1;
  std::mt19937 random(1);
  std::array<std::deque<std::string>, 4> model;
  const auto name = [](std::size_t list) { return std::string(1 + 3 * list, 'k'); };
  for (const std::size_t bytes : {0, 1, 7, 12, 700, 1'310, 2'040, 20'000}) {
    redis.run({"RPUSH", name(0), model[0].emplace_back(bytes, static_cast<char>('a' + bytes % 9))});
  }
  for (int step = 0; step < 1'500; ++step) {
    const std::size_t from = random() % model.size();
    const std::size_t to = random() % model.size();
    const bool pushes_left = random() % 2 == 0;
    std::string expected = "nil";
    if (!model[from].empty()) {
      expected = model[from].front();
      model[from].pop_front();
      model[to].insert(pushes_left ? model[to].begin() : model[to].end(), expected);
    }
    ASSERT_EQ(redis.run({"LMOVE", name(from), name(to), "LEFT", pushes_left ? "LEFT" : "RIGHT"}),
              expected);
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
