#include "services/kv/kv_bodies.h"
#include "services/redis/call.h"
#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

Route route_of_sort(RedisHarness& redis, const std::vector<std::string>& words) {
  const std::string body = redis.body_of(words);
  const Command command{nullptr, as_bytes(body)};
  Route route;
  redis.service().route({&command, 1}, {&route, 1});
  return route;
}

TEST(Sort, OrdersNumbersOrText) {
  RedisHarness redis;
  redis("RPUSH l 10 9 -inf 1e1 2.5");
  EXPECT_EQ(redis("SORT l"), "[-inf 2.5 9 10 1e1]");
  EXPECT_EQ(redis("SORT_RO l DESC LIMIT 1 2"), "[10 9]");
  EXPECT_EQ(redis("SORT l ALPHA LIMIT -9223372036854775808 9223372036854775807"),
            "[-inf 10 1e1 2.5 9]");
  EXPECT_EQ(redis("SORT l LIMIT 5 1"), "[]");
  EXPECT_EQ(redis("SORT_RO l STORE m"), "-ERR syntax error");
  redis("RPUSH l x");
  EXPECT_EQ(redis("SORT l STORE l"), "-ERR One or more scores can't be converted into double");
  EXPECT_EQ(redis("LLEN l"), ":6");
}

TEST(Sort, APatternWithoutAStarKeepsTheOrderOfTheSource) {
  RedisHarness redis;
  redis("RPUSH l b c a");
  redis("ZADD z 1 c 2 a 3 b");
  redis("SADD s b c a");
  redis("HSET h f v");
  EXPECT_EQ(redis("SORT l BY nosort DESC LIMIT 1 5"), "[c b]");
  EXPECT_EQ(redis("SORT z BY nosort"), "[c a b]");
  EXPECT_EQ(redis("SORT s BY nosort"), "[a b c]");
  EXPECT_EQ(redis("SORT h"), "-" + std::string(kWrongTypeError));
}

TEST(Sort, PatternsReadStringsAndFields) {
  RedisHarness redis;
  redis("RPUSH l a b c");
  redis.run_body(put_body("w:a", "10"));
  redis.run_body(put_body("w:b", "9"));
  redis("HSET w:c f field");
  EXPECT_EQ(redis("SORT l BY w:*"), "[c b a]");
  EXPECT_EQ(redis("SORT_RO l BY w:* ALPHA GET # GET w:*->f"), "[c field a nil b nil]");
  EXPECT_EQ(redis("SORT l ALPHA GET w:* STORE w:a"), ":3");
  EXPECT_EQ(redis("LRANGE w:a 0 -1"), "[10 9 ]");
  EXPECT_EQ(redis("SORT absent STORE w:a"), ":0");
  EXPECT_EQ(redis("LLEN w:a"), ":0");
  redis.run({"RPUSH", "long", std::string(2'000, 'x')});
  EXPECT_EQ(redis("SORT long ALPHA GET *"), "[nil]");
}

TEST(Sort, OnlyPatternsWithAStarNeedAllClasses) {
  RedisHarness redis;
  const Route plain = route_of_sort(redis, {"SORT", "l", "BY", "nosort", "GET", "#"});
  EXPECT_EQ(plain.first_class, plain.last_class);
  EXPECT_EQ(plain.growth, 0U);
  const Route wide = route_of_sort(redis, {"SORT_RO", "l", "GET", "w:*"});
  EXPECT_EQ(wide.last_class - wide.first_class, kKeyClasses - 1);
}

TEST(Sort, AResultThatDoesNotFitIsNotStored) {
  RedisHarness redis(100'000);
  redis("RPUSH l 1 1 1 1 1 1 1 1");
  redis.run_body(put_body("w:1", std::string(20'000, 'v')));
  EXPECT_EQ(redis("SORT l GET w:* STORE l"), "(no_space)");
  EXPECT_EQ(redis("LINDEX l 7"), "1");
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
