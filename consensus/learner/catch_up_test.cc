// When a learner counts as far behind, and when as losing: catch_up.h.
#include "consensus/learner/catch_up.h"

#include <gtest/gtest.h>

namespace annulus::consensus {
namespace {

class CatchUpTest : public testing::Test {
 protected:
  static constexpr std::uint32_t kWindow = 1'024;
  static constexpr std::uint32_t kValueBytes = 1'000;

  /// In each millisecond 10 values are decided, `taken` are delivered, and the bytes of `loaded`
  /// values are loaded.
  void run(Nanos duration, std::uint64_t taken, std::uint64_t loaded = 0) {
    for (const Nanos end = now_ + duration; now_ < end; now_ += kMillisecond) {
      decided_ = decided_ + 10;
      for (std::uint64_t i = 0; i < taken && next_ < decided_; ++i, ++next_) {
        catch_up_.on_value(kValueBytes);
      }
      catch_up_.set_recovered_bytes(recovered_ += loaded * kValueBytes);
      catch_up_.update(next_, decided_, now_);
    }
  }

  CatchUp catch_up_{kWindow};
  Instance next_ = kFirstInstance;
  Instance decided_ = kFirstInstance;
  std::uint64_t recovered_ = 0;
  Nanos now_ = kSecond;
};

TEST_F(CatchUpTest, IsFarBehindFromBeyondItsWindowUntilItIsNear) {
  run(100 * kMillisecond, 0);
  EXPECT_FALSE(catch_up_.is_far_behind());
  run(10 * kMillisecond, 0);
  run(10 * kMillisecond, 110);
  EXPECT_TRUE(catch_up_.is_far_behind());
  run(kMillisecond, 110);
  EXPECT_FALSE(catch_up_.is_far_behind());
}

TEST_F(CatchUpTest, IsNotFarBehindIfTheOrderKeepsItsWindowFull) {
  run(103 * kMillisecond, 0);
  run(kMillisecond, 20);
  EXPECT_TRUE(catch_up_.is_far_behind());
  run(CatchUp::kWithinWindowFor, 10);
  EXPECT_FALSE(catch_up_.is_far_behind());
}

TEST_F(CatchUpTest, IsLosingOnlyIfItStaysSlowerThanTheOrder) {
  run(600 * kMillisecond, 0);
  run(2 * kSecond, 11);
  EXPECT_TRUE(catch_up_.is_far_behind());
  EXPECT_FALSE(catch_up_.is_losing());
  run(kSecond, 9);
  EXPECT_TRUE(catch_up_.is_losing());
  run(2 * CatchUp::kPeriod, 11);
  EXPECT_FALSE(catch_up_.is_losing());
}

TEST_F(CatchUpTest, LoadingTheStateCountsAsGain) {
  run(2 * kSecond, 2, 9);
  EXPECT_FALSE(catch_up_.is_losing());
  run(kSecond, 2, 7);
  EXPECT_TRUE(catch_up_.is_losing());
}

TEST_F(CatchUpTest, SkippingAheadIsNoGain) {
  run(2 * kSecond, 5);
  next_ = decided_;
  for (int i = 0; i < 10; ++i) {
    run(100 * kMillisecond, 5);
    EXPECT_TRUE(catch_up_.is_losing() && catch_up_.is_far_behind());
  }
}

}  // namespace
}  // namespace annulus::consensus
