#include "node/server/reporter/load_estimate.h"

#include <gtest/gtest.h>

namespace annulus::tools {
namespace {

TEST(LoadEstimate, GoesByTheRateOfThePresentLoad) {
  const auto at = [](int ms) {
    return LoadEstimate::Clock::time_point(std::chrono::milliseconds(ms));
  };
  LoadEstimate estimate;
  estimate.note(0, 1'000'000'000, at(5'000));
  estimate.note(50'000'000, 1'000'000'000, at(5'500));
  EXPECT_EQ(estimate.text(), "");
  estimate.note(250'000'000, 1'000'000'000, at(7'000));
  EXPECT_EQ(estimate.text(), "25 % of 1000 MB, about 6 s left");

  estimate.note(0, 100'000'000'000, at(8'000));
  EXPECT_EQ(estimate.seconds_left(), 0U);
  estimate.note(1'000'000'000, 100'000'000'000, at(12'000));
  EXPECT_EQ(estimate.text(), "1 % of 100000 MB, about 7 min left");

  estimate.note(0, 0, at(13'000));
  EXPECT_EQ(estimate.text(), "");
}

}  // namespace
}  // namespace annulus::tools
