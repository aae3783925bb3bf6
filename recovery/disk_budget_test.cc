#include "recovery/disk_budget.h"

#include <gtest/gtest.h>

namespace annulus::recovery {
namespace {

class DiskBudgetTest : public testing::Test {
 protected:
  /// Spends all that it may beside a log that flushes once a millisecond. Returns bytes per ms.
  std::uint64_t rate_beside(Nanos flush_time, std::uint64_t milliseconds) {
    constexpr std::uint64_t kBytes = 32'000;
    std::uint64_t spent = 0;
    for (std::uint64_t i = 0; i < milliseconds; ++i) {
      now_ += kMillisecond;
      watch_.on_flush(flush_time, now_);
      for (; budget_.ready_at() <= now_; spent += kBytes) budget_.spend(kBytes, now_);
    }
    return spent / milliseconds;
  }

  DiskBudget budget_;
  DiskBudget::FlushWatch watch_{&budget_};
  Nanos now_ = kSecond;
};

TEST_F(DiskBudgetTest, FallsToItsFloorWhileFlushesAreSlowAndRisesAfterwards) {
  EXPECT_GE(rate_beside(200 * kMicrosecond, 100), DiskBudget::kBytesPerMsMax);
  for (int i = 0; i < 10; ++i) {
    rate_beside(20 * kMillisecond, 19);
    rate_beside(200 * kMicrosecond, 1);
  }
  EXPECT_NEAR(rate_beside(20 * kMillisecond, 40), DiskBudget::kBytesPerMsMin, 2'000);
  rate_beside(200 * kMicrosecond, 600);
  EXPECT_GE(rate_beside(200 * kMicrosecond, 100), DiskBudget::kBytesPerMsMax * 99 / 100);
}

TEST_F(DiskBudgetTest, AFastDiskIsYieldedBeforeItsFlushesTakeAMillisecond) {
  EXPECT_GE(rate_beside(30 * kMicrosecond, 100), DiskBudget::kBytesPerMsMax);
  for (int i = 0; i < 10; ++i) {
    rate_beside(600 * kMicrosecond, 19);
    rate_beside(30 * kMicrosecond, 1);
  }
  EXPECT_LT(rate_beside(600 * kMicrosecond, 19), 2 * DiskBudget::kBytesPerMsMin);
}

TEST_F(DiskBudgetTest, ADiskThatIsAlwaysSlowDoesNotLowerIt) {
  EXPECT_GE(rate_beside(50 * kMillisecond, 500), DiskBudget::kBytesPerMsMax * 99 / 100);
}

}  // namespace
}  // namespace annulus::recovery
