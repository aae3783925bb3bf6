#include <algorithm>
#include <cmath>
#include <numbers>
#include <random>

#include "services/redis/geo/geo_point.h"
#include "services/redis/geo/trigonometry.h"
#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

TEST(Trigonometry, AgreesWithTheCLibrary) {
  for (int step = -10'000; step <= 10'000; ++step) {
    const double share = step / 10'000.0;
    const double angle = share * std::numbers::pi;
    ASSERT_DOUBLE_EQ(sine(angle), std::sin(angle));
    ASSERT_DOUBLE_EQ(cosine(angle / 2), std::cos(angle / 2));
    ASSERT_DOUBLE_EQ(arcsine(std::abs(share)), std::asin(std::abs(share)));
  }
}

TEST(Geo, TheCoveringScoresHoldEveryPointInside) {
  std::mt19937_64 random(1);
  const auto within = [&](double most) {
    return std::uniform_real_distribution<double>(-most, most)(random);
  };
  // Many points lie on the edges of the grid.
  const auto near = [&](const GeoPoint& point, double degrees) {
    return GeoPoint{
        random() % 50 == 0 ? 180 : std::remainder(point.longitude + within(degrees), 360),
        std::clamp(point.latitude + within(degrees / 2), -GeoPoint::kLatitudeMax,
                   GeoPoint::kLatitudeMax)};
  };
  int inside = 0;
  for (int round = 0; round < 4'000; ++round) {
    const double meters = std::pow(10, 4 + within(3.6));
    const bool is_box = round % 2 == 0;
    const GeoArea area{near({}, 180), is_box, meters, is_box ? meters / 3 : meters};
    const std::vector<ScoreInterval> intervals = area.covering_scores();
    ASSERT_LE(intervals.size(), 27U);
    for (int i = 0; i < 50; ++i) {
      const double score = near(area.centre, meters / (i % 2 == 0 ? 80'000 : 9'000)).score();
      if (!area.meters_if_inside(GeoPoint::from_score(score))) continue;
      ++inside;
      const auto holds = [&](const ScoreInterval& in) {
        return in.first <= score && score < in.end;
      };
      ASSERT_EQ(std::count_if(intervals.begin(), intervals.end(), holds), 1) << round;
    }
  }
  EXPECT_GT(inside, 40'000);
}

constexpr const char* kAddCities = "GEOADD g 13.4 52.52 berlin 2.35 48.86 paris -0.13 51.51 london";

// The expected replies are those of redis-server.
TEST(Geo, StoresPlacesAsRedisDoes) {
  RedisHarness redis;
  EXPECT_EQ(redis(kAddCities), ":3");
  EXPECT_EQ(redis("ZSCORE g berlin"), "3673983860250151");
  EXPECT_EQ(redis("GEOPOS g london rome"), "[[-0.12999862432479858 51.50999886908965664] nil]");
  EXPECT_EQ(redis("GEOHASH g paris"), "[u09tvqxnnu0]");
  EXPECT_EQ(redis("GEODIST g berlin paris km"), "877.3375");
  EXPECT_EQ(redis("GEOADD g XX CH 2 48 paris 12 42 rome"), ":1");
  EXPECT_EQ(redis("GEOADD g 0 0 a 0 86 b"),
            "-ERR invalid longitude,latitude pair 0.000000,86.000000");
  EXPECT_EQ(redis("ZCARD g"), ":3");
}

TEST(Geo, SearchesAndStores) {
  RedisHarness redis;
  redis(kAddCities);
  EXPECT_EQ(redis("GEOSEARCH g FROMMEMBER paris BYRADIUS 400 km DESC"), "[london paris]");
  EXPECT_EQ(redis("GEOSEARCH g FROMLONLAT 7 52 BYBOX 1200 200 km ASC"), "[berlin london]");
  EXPECT_EQ(redis("GEORADIUS_RO g 13 52 inf m COUNT 1"), "[berlin]");
  EXPECT_EQ(redis("GEORADIUS_RO g 13 52 1 m STORE h"), "-ERR syntax error");
  EXPECT_EQ(redis("GEORADIUSBYMEMBER g london 999 km STORE i STOREDIST h"), ":3");
  EXPECT_EQ(redis("ZRANGE h 0 -1"), "[london paris berlin]");
  EXPECT_EQ(redis("GEOSEARCHSTORE h g FROMLONLAT 0 0 BYRADIUS 1 m"), ":0");
  EXPECT_EQ(redis("ZCARD h"), ":0");
}

TEST(Geo, AnyScoreIsAPlace) {
  RedisHarness redis;
  redis("ZADD g -inf a inf b 18014398509481980 c");
  EXPECT_EQ(redis("GEODIST g a b"), "0.0000");
  EXPECT_EQ(redis("GEOSEARCH g FROMMEMBER c BYBOX inf 0 m"), "[]");
}

TEST(Geo, StoredDistancesHaveTheUnitOfTheQuery) {
  RedisHarness redis;
  ASSERT_EQ(redis("GEOADD g 10 0 west 11 0 east"), ":2");  // They are 111 km apart.
  EXPECT_EQ(redis("GEOSEARCHSTORE d g FROMMEMBER west BYRADIUS 200 km STOREDIST"), ":2");
  EXPECT_EQ(redis("ZRANGEBYSCORE d 111 112"), "[east]");
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
