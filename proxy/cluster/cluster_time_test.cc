#include "proxy/cluster/cluster_time.h"

#include <gtest/gtest.h>

namespace annulus::proxy {
namespace {

constexpr std::int64_t kNoon = 1'700'000'000'000;
constexpr std::int64_t kHour = 3'600'000;

class ClusterTimeTest : public testing::Test {
 protected:
  void hear(std::int64_t ordered, std::int64_t replica, std::int64_t offset = 0) {
    time_.learn({.time = static_cast<std::uint64_t>(ordered),
                 .offset = static_cast<std::uint64_t>(offset),
                 .replica_time = static_cast<std::uint64_t>(replica)},
                0, clocks_);
  }
  void hear_all(std::int64_t ordered, std::int64_t replicas, std::int64_t offset = 0) {
    for (std::uint32_t i = 0; i < ClusterTime::kWitnesses; ++i) hear(ordered, replicas, offset);
  }
  void pass(std::int64_t ms) { clocks_ = {clocks_.calendar + ms, clocks_.steady + ms}; }

  Clocks clocks_{kNoon, 5'000};
  ClusterTime time_;
};

TEST_F(ClusterTimeTest, DowntimeCountsIfTheReplicasAgree) {
  EXPECT_EQ(time_.now_ms(clocks_), 0);
  hear_all(kNoon - 48 * kHour, kNoon);
  EXPECT_EQ(time_.now_ms(clocks_), kNoon);
  EXPECT_EQ(time_.skew_ms(clocks_), 0);
}

TEST_F(ClusterTimeTest, MachineThatStartsAheadIsNotFollowedThoughItsOwnReplicaAgrees) {
  clocks_.calendar += kHour;
  hear(kNoon - 1'000, kNoon + kHour);
  hear(kNoon - 1'000, kNoon);
  hear(kNoon - 1'000, kNoon + kHour);
  pass(100);
  EXPECT_EQ(time_.now_ms(clocks_), kNoon + 100);
  EXPECT_EQ(time_.skew_ms(clocks_), kHour);
  EXPECT_FALSE(time_.cluster_is_wrong(clocks_));
}

TEST_F(ClusterTimeTest, LoneReplicaThatIsAheadIsNotFollowed) {
  hear_all(kNoon - 1'000, kNoon + kHour);
  EXPECT_EQ(time_.now_ms(clocks_), kNoon);
}

TEST_F(ClusterTimeTest, MachineThatWasBehindAndIsCorrectedMovesNothing) {
  clocks_.calendar -= kHour;
  hear_all(kNoon, kNoon);
  EXPECT_EQ(time_.skew_ms(clocks_), -kHour + 1);  // learn() rounds the ordered time down
  clocks_.calendar += kHour;
  EXPECT_EQ(time_.now_ms(clocks_), kNoon);
  EXPECT_EQ(time_.skew_ms(clocks_), 0);
}

TEST_F(ClusterTimeTest, SmallStepIsFollowedForwardOnlyAndALargeOneNot) {
  hear_all(kNoon, kNoon);
  clocks_.calendar += 2'000;
  EXPECT_EQ(time_.now_ms(clocks_), kNoon + 2'000);
  clocks_.calendar -= 4'000;
  pass(10);
  EXPECT_EQ(time_.now_ms(clocks_), kNoon + 2'010);
  clocks_.calendar += kHour;
  EXPECT_EQ(time_.now_ms(clocks_), kNoon + 2'010);
  EXPECT_GT(time_.skew_ms(clocks_), 0);
}

TEST_F(ClusterTimeTest, ClusterThatIsAheadRunsOnAndIsMendedByAnOffset) {
  hear_all(kNoon + kHour + 1, kNoon);
  pass(50);
  EXPECT_TRUE(time_.cluster_is_wrong(clocks_));
  time_.set_offset(time_.offset_to_machine(clocks_));
  EXPECT_EQ(time_.offset_ms(), kHour);
  EXPECT_EQ(time_.now_ms(clocks_), kNoon + kHour + 50);
  EXPECT_EQ(time_.skew_ms(clocks_), 0);
}

TEST_F(ClusterTimeTest, ProxiesWhoseClocksTickInTurnDoNotPushEachOtherAhead) {
  hear_all(kNoon, kNoon);
  ClusterTime other = time_;
  Clocks others = clocks_;
  for (int i = 0; i < 1'000; ++i) {
    pass(1);
    other.learn(time_.now_ms(clocks_), others);
    others = clocks_;
    time_.learn(other.now_ms(others), clocks_);
  }
  EXPECT_EQ(time_.now_ms(clocks_), kNoon + 1'000);
}

TEST_F(ClusterTimeTest, DowntimeCountsAfterAnOffsetWasSet) {
  hear_all(kNoon, kNoon, kHour);
  EXPECT_EQ(time_.now_ms(clocks_), kNoon + kHour);
}

}  // namespace
}  // namespace annulus::proxy
