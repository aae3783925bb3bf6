#include "dataplane/link/drain_schedule.h"

#include <gtest/gtest.h>

#include <vector>

namespace annulus::dataplane::links {
namespace {

class DrainScheduleTest : public ::testing::Test {
 protected:
  static constexpr Nanos kShort = 100 * kMicrosecond;
  static constexpr Nanos kLong = 400 * kMicrosecond;
  static constexpr Nanos kPeriod = Nanos{1} << 26;
  static constexpr Nanos kStart = 16 * kPeriod + kMillisecond;
  /// The receiver's clock ticks a quarter of a period after the sender's.
  static constexpr Nanos kReceiverBehind = kPeriod / 4;

  DrainScheduleTest() { run(kMillisecond, kShort, kShort, false); }
  /// Feeds one sample per round trip. Returns the quarters of periods in which drains began.
  std::vector<Nanos> run(Nanos time, Nanos usual, Nanos drained, bool is_held_back = true) {
    std::vector<Nanos> quarters;
    for (const Nanos end = now_ + time; now_ < end;) {
      const Nanos sample = draining_ ? drained : usual;
      round_trip_.add(sample, now_ += sample);
      const bool was_draining = draining_;
      draining_ = drains_.update(round_trip_, is_held_back && !draining_,
                                 static_cast<std::uint32_t>(now_ - kReceiverBehind), now_);
      if (draining_ && !was_draining) quarters.push_back((now_ - 16 * kPeriod) / (kPeriod / 4));
    }
    return quarters;
  }

  Nanos now_ = kStart;
  RoundTrip round_trip_;
  DrainSchedule drains_;
  bool draining_ = false;
};

TEST_F(DrainScheduleTest, PathIsLongerAfterAWholePeriodWithDrainsAtTheTicksOfBothClocks) {
  EXPECT_EQ(run(kPeriod * 3 / 2, kLong, kLong), (std::vector<Nanos>{1, 4, 5}));
  EXPECT_EQ(round_trip_.lowest(), kShort);
  EXPECT_EQ(run(kPeriod * 5 / 8, kLong, kLong), (std::vector<Nanos>{8}));
  EXPECT_GT(round_trip_.lowest(), kLong - kMicrosecond);
}

TEST_F(DrainScheduleTest, QueueThatADrainShortensIsNoLongerPath) {
  EXPECT_FALSE(run(5 * kPeriod, kLong, 2 * kShort).empty());
  EXPECT_EQ(round_trip_.lowest(), kShort);
}

TEST_F(DrainScheduleTest, RoundTripThatReachesItsTargetOncePerPeriodIsNoLongerPath) {
  for (int i = 0; i < 6; ++i) {
    run(kPeriod * 3 / 4, 2 * kShort, 2 * kShort);
    run(kMillisecond, kShort * 3 / 2, kShort * 3 / 2);
  }
  EXPECT_EQ(round_trip_.lowest(), kShort);
}

TEST_F(DrainScheduleTest, LongerPathIsTheLowestRoundTripOfThePeriod) {
  run(kPeriod * 3 / 2, kLong, kLong);
  run(kMillisecond, 2 * kShort, 2 * kShort);
  run(kPeriod * 5 / 8, kLong, kLong);
  EXPECT_EQ(round_trip_.lowest(), 2 * kShort);
}

TEST_F(DrainScheduleTest, LinkThatIsNotHeldBackNeverDrains) {
  EXPECT_TRUE(run(3 * kPeriod, kLong, kLong, false).empty());
}

TEST_F(DrainScheduleTest, LinkThatOftenFindsThePathEmptyDrainsOnlyWhileItsLowestIsNew) {
  EXPECT_FALSE(run(kPeriod / 3, kLong, kLong).empty());
  run(2 * kPeriod, kShort, kShort, false);
  for (int i = 0; i < 10; ++i) {
    EXPECT_TRUE(run(kPeriod / 3, kLong, kLong).empty());
    run(kMillisecond, kShort, kShort, false);
  }
}

}  // namespace
}  // namespace annulus::dataplane::links
