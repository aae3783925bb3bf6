#include "consensus/clock/majority_time.h"

#include <gtest/gtest.h>

#include <random>
#include <vector>

namespace annulus::consensus {
namespace {

constexpr std::int64_t kHourMs = 3'600'000;

MajorityTime of_exact(const std::vector<std::int64_t>& bases, std::size_t clocks) {
  std::vector<ClockRange> readings;
  readings.reserve(bases.size());
  for (const std::int64_t base : bases) readings.push_back({base, base});
  return majority_time(readings, clocks / 2 + 1);
}

TEST(MajorityTimeTest, AMinorityVouchesForNothing) {
  EXPECT_EQ(of_exact({0}, 3).agreement, Agreement::kTooFewReadings);
  EXPECT_EQ(of_exact({0, 0}, 4).agreement, Agreement::kTooFewReadings);
  EXPECT_EQ(of_exact({0}, 1).agreement, Agreement::kPrecise);
}

TEST(MajorityTimeTest, TwoOfThreeClocksMustShowTheSameTimeToBePrecise) {
  EXPECT_EQ(of_exact({0, kClockPrecisionMs}, 3).agreement, Agreement::kPrecise);
  EXPECT_EQ(of_exact({0, kClockPrecisionMs + 1}, 3).agreement, Agreement::kRough);
  EXPECT_EQ(of_exact({0, kClockToleranceMs}, 3).agreement, Agreement::kRough);
  EXPECT_EQ(of_exact({0, kClockToleranceMs + 1}, 3).agreement, Agreement::kNone);
}

TEST(MajorityTimeTest, ClocksThatAreAllALittleApartGiveTheirMedian) {
  const MajorityTime time = of_exact({3'000, -4'000, 500}, 3);
  EXPECT_EQ(time.agreement, Agreement::kPrecise);
  EXPECT_EQ(time.range.earliest, 500);
  EXPECT_EQ(time.range.latest, 500);
}

TEST(MajorityTimeTest, AClockThatIsFarOffDoesNotDecideBetweenTheOthers) {
  const MajorityTime time = of_exact({0, 8'000, kHourMs}, 3);
  EXPECT_EQ(time.agreement, Agreement::kRough);
  EXPECT_EQ(time.range.earliest, 0);
  EXPECT_EQ(time.range.latest, 8'000);
  EXPECT_EQ(of_exact({0, kHourMs, 2 * kHourMs}, 3).agreement, Agreement::kNone);
}

TEST(MajorityTimeTest, ALongRoundTripIsNoDisagreement) {
  std::vector<ClockRange> readings{{-20'000, 0}, {0, 15'000}};
  EXPECT_EQ(majority_time(readings, 2).agreement, Agreement::kPrecise);
}

TEST(MajorityTimeTest, WrongClocksThatAreNoMajorityNeverMoveTheRightTimeOutOfTheRange) {
  std::mt19937_64 random(1);
  const auto below = [&](std::uint64_t bound) {
    return static_cast<std::int64_t>(random() % bound);
  };
  for (int run = 0; run < 5'000; ++run) {
    const std::size_t clocks = 1 + random() % 7;
    const std::size_t majority = clocks / 2 + 1;
    const std::size_t wrong = random() % (clocks - majority + 1);
    std::vector<ClockRange> readings;
    std::size_t right_readings = 0;
    for (std::size_t i = 0; i < clocks; ++i) {
      if (below(5) == 0) continue;
      const std::int64_t error = i < wrong ? (below(41) - 20) * (below(2) == 0 ? 700 : kHourMs) : 0;
      right_readings += error == 0 ? 1 : 0;
      readings.push_back({error - below(10), error + below(10)});
    }
    const MajorityTime time = majority_time(readings, majority);
    ASSERT_TRUE(!time.agrees() || time.range.distance_to(0) == 0) << run;
    if (right_readings < majority) continue;
    ASSERT_EQ(time.agreement, Agreement::kPrecise) << run;
    ASSERT_LE(time.range.latest - time.range.earliest, 20) << run;
  }
}

}  // namespace
}  // namespace annulus::consensus
