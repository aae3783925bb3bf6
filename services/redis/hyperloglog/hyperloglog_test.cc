#include "services/redis/hyperloglog/hyperloglog.h"

#include "services/kv/kv_bodies.h"
#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

void add_numbered_elements(RedisHarness& redis, const std::string& key, int first, int end) {
  std::vector<std::string> words{"PFADD", key};
  for (int i = first; i < end; ++i) words.push_back("element:" + std::to_string(i));
  EXPECT_EQ(redis.run(words), ":1");
}

// The expected estimates are those of redis-server.
TEST(HyperLogLogs, EstimateAsRedisDoes) {
  RedisHarness redis;
  EXPECT_EQ(redis("PFADD a"), ":1");
  EXPECT_EQ(redis("PFCOUNT a none"), ":0");
  add_numbered_elements(redis, "a", 0, 1'000);
  EXPECT_EQ(redis("PFADD a element:7"), ":0");
  EXPECT_EQ(redis("PFCOUNT a"), ":997");
  EXPECT_LT(redis.service().used_bytes(), 3'000U);
  add_numbered_elements(redis, "b", 500, 50'000);
  EXPECT_EQ(redis("PFCOUNT a b"), ":49716");
  EXPECT_EQ(redis("PFMERGE a b"), "OK");
  EXPECT_EQ(redis("PFCOUNT a"), ":49716");
}

TEST(HyperLogLogs, AMergeHasTheRegistersOfAllElements) {
  RedisHarness redis;
  add_numbered_elements(redis, "a", 0, 30'000);
  add_numbered_elements(redis, "b", 20'000, 50'000);
  add_numbered_elements(redis, "all", 0, 50'000);
  EXPECT_EQ(redis("PFMERGE a b"), "OK");
  EXPECT_TRUE(redis("GET a") == redis("GET all"));
}

TEST(HyperLogLogs, AKeptEstimateCostsTheSameAndFollowsEveryRegister) {
  RedisHarness redis;
  add_numbered_elements(redis, "a", 70'000, 90'000);
  const auto count = [&redis] {
    work_left = 0;
    const std::string estimate = redis("PFCOUNT a");
    return std::pair(estimate, work_left);
  };
  const auto first = count();
  EXPECT_EQ(count(), first);
  redis.run({"SETRANGE", "a", "12274", std::string(30, '\x51')});
  EXPECT_NE(count().first, first.first);
}

TEST(HyperLogLogs, KeepTheirExpiryTime) {
  RedisHarness redis;
  redis.set_time(1'000);
  redis("PFADD a x");
  redis.run_body(kv::body_of({.op = KvOp::kExpire, .key = as_bytes("a"), .last = 50}));
  add_numbered_elements(redis, "a", 0, 5'000);
  redis.set_time(1'050);
  EXPECT_EQ(redis.service().used_bytes(), 0U);
}

TEST(HyperLogLogs, RefuseOtherAndCorruptStrings) {
  RedisHarness redis;
  const auto add_to = [&](const std::string& text) {
    redis.run_body(put_body("a", text));
    return redis("PFADD a x").substr(0, 10);
  };
  const std::string dense = "HYLL" + std::string(12, '\0');
  const std::string sparse = "HYLL\1" + std::string(11, '\0');
  EXPECT_EQ(add_to(sparse + "\x7f\xff"), ":1");
  EXPECT_EQ(add_to("HYLL"), "-WRONGTYPE");
  EXPECT_EQ(add_to(dense + "short"), "-WRONGTYPE");
  for (const char* runs : {"", "\x7f", "\x7f\xfe", "\x7f\xff\x80", "\x7f\xfd\x83"}) {
    EXPECT_EQ(add_to(sparse + runs), "-INVALIDOB");
  }
  EXPECT_EQ(add_to(dense + std::string(HyperLogLog::kDenseBytes - dense.size(), '\xff')), ":0");
  EXPECT_EQ(redis("PFCOUNT a"), ":4611686018427387904");
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
