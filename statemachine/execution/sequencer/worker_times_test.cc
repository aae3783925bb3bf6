#include "statemachine/execution/sequencer/worker_times.h"

#include <gtest/gtest.h>

#include <array>

namespace annulus::statemachine {
namespace {

class WorkerTimesTest : public testing::Test {
 protected:
  WorkerTimesTest() {
    for (const auto& each : counters_) times_.watch(each);
    times_.end_period(now_);
  }

  /// Ends a second in which the second worker has worked for `share`, and the first for half of it.
  std::span<const std::uint64_t> work(double share) {
    const auto half =
        static_cast<std::uint64_t>(share * 5e8 * dataplane::TscClock::cycles_per_nano());
    counters_[0][dataplane::StageCounter::kUsefulCycles].add(half);
    counters_[1][dataplane::StageCounter::kUsefulCycles].add(2 * half);
    return times_.end_period(now_ += kSecond);
  }

  std::array<dataplane::Counters<dataplane::StageCounter>, 2> counters_;
  WorkerTimes times_;
  Nanos now_ = kSecond;
};

TEST_F(WorkerTimesTest, TimesCountFromAHeavyLoadOnUntilItIsLight) {
  EXPECT_TRUE(work(0.5).empty());
  const std::span<const std::uint64_t> cycles = work(0.9);
  ASSERT_EQ(cycles.size(), 2U);
  EXPECT_EQ(cycles[1], 2 * cycles[0]);
  EXPECT_FALSE(work(0.5).empty());
  EXPECT_TRUE(work(0.1).empty());
  EXPECT_TRUE(work(0.5).empty());
}

TEST_F(WorkerTimesTest, ADiscardedPeriodLeavesNoTimeToTheNext) {
  times_.discard_period();
  EXPECT_TRUE(work(0.9).empty());
  EXPECT_TRUE(work(0.5).empty());
  EXPECT_FALSE(work(0.9).empty());
}

}  // namespace
}  // namespace annulus::statemachine
