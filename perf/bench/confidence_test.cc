#include "perf/bench/confidence.h"

#include <gtest/gtest.h>

#include <numeric>
#include <utility>

#include "perf/bench/report.h"

namespace annulus::bench {
namespace {

/// The interval of the values `count` down to 1, whose ends are therefore ranks.
std::pair<double, double> interval_ranks(std::size_t count) {
  std::vector<double> values(count);
  std::iota(values.rbegin(), values.rend(), 1.0);
  const Interval interval = median_interval(values);
  return {interval.low, interval.high};
}

TEST(MedianInterval, HasTheRanksOfTheSignTest) {
  EXPECT_EQ(interval_ranks(8), std::pair(1.0, 8.0));
  EXPECT_EQ(interval_ranks(9), std::pair(2.0, 8.0));
  EXPECT_EQ(interval_ranks(12), std::pair(3.0, 10.0));
  EXPECT_EQ(interval_ranks(20), std::pair(6.0, 15.0));
  EXPECT_EQ(interval_ranks(100), std::pair(40.0, 61.0));
}

TEST(MedianInterval, IsTheRangeOfTooFewValues) {
  EXPECT_EQ(interval_ranks(1), std::pair(1.0, 1.0));
  EXPECT_EQ(interval_ranks(5), std::pair(1.0, 5.0));
}

TEST(Spread, TheMedianOfTwoRoundsLiesBetweenThem) {
  EXPECT_EQ(spread_of({4, 2}).median, 3);
  EXPECT_EQ(spread_of({9, 4, 2}).median, 4);
}

}  // namespace
}  // namespace annulus::bench
