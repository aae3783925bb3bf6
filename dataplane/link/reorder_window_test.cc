#include "dataplane/link/reorder_window.h"

#include <gtest/gtest.h>

namespace annulus::dataplane::links {
namespace {

class ReorderWindowTest : public ::testing::Test {
 protected:
  ReorderWindowTest() { round_trip_.add(40 * kMicrosecond, kSecond); }
  bool is_lost(std::uint64_t packets, Nanos microseconds) const {
    return window_.is_lost(packets, microseconds * kMicrosecond, round_trip_);
  }

  RoundTrip round_trip_;
  ReorderWindow window_;
};

TEST_F(ReorderWindowTest, PacketsAreCountedOnlyUntilThePathReorders) {
  EXPECT_FALSE(is_lost(2, 10));
  EXPECT_TRUE(is_lost(3, 0));
  EXPECT_TRUE(is_lost(1, 11));
  window_.on_reordered(0, kSecond);
  EXPECT_FALSE(is_lost(1'000, 10));
  EXPECT_TRUE(is_lost(1, 11));
}

TEST_F(ReorderWindowTest, GrowsToTwiceTheLargestExtentWithinABound) {
  window_.on_reordered(100 * kMicrosecond, kSecond);
  window_.on_reordered(kMicrosecond, kSecond);
  EXPECT_FALSE(is_lost(1'000, 210));
  EXPECT_TRUE(is_lost(1, 211));
  window_.on_reordered(kSecond, kSecond);
  EXPECT_TRUE(is_lost(1, 2'011));
}

TEST_F(ReorderWindowTest, ForgetsReorderingAfterOneToTwoSeconds) {
  window_.on_reordered(100 * kMicrosecond, kSecond);
  window_.expire(2 * kSecond);
  EXPECT_FALSE(is_lost(3, 0));
  window_.expire(3 * kSecond);
  EXPECT_TRUE(is_lost(3, 0));
  window_.on_reordered(100 * kMicrosecond, 3 * kSecond);
  window_.expire(60 * kSecond);
  EXPECT_TRUE(is_lost(3, 0)) << "the link was idle meanwhile";
}

}  // namespace
}  // namespace annulus::dataplane::links
