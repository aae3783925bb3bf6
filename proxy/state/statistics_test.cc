#include <gtest/gtest.h>

#include "proxy/state/latency_histogram.h"
#include "proxy/state/store_history.h"

namespace annulus::proxy {
namespace {

TEST(LatencyHistogram, RoundsDownByAtMostOneSixteenth) {
  for (Nanos time = 0; time < 200 * kSecond; time += time / 7 + 1) {
    LatencyHistogram latencies;
    latencies.add(time);
    EXPECT_LE(latencies.percentile(50), time);
    EXPECT_GE(latencies.percentile(50), time - time / 16 - 1'024);
  }
}

TEST(LatencyHistogram, FindsRareSlowCallsOfAnotherThread) {
  LatencyHistogram fast;
  LatencyHistogram slow;
  for (int i = 0; i < 995; ++i) fast.add(kMillisecond);
  for (int i = 0; i < 5; ++i) slow.add(86'400 * kSecond);
  fast += slow;
  EXPECT_EQ(fast.count(), 1'000U);
  EXPECT_EQ(fast.count_up_to(kSecond), 995U);
  EXPECT_LE(fast.percentile(99), kMillisecond);
  EXPECT_GT(fast.percentile(99.9), 240 * kSecond);
}

TEST(StoreHistory, JoinsTheCountsOfReplicasThatStartedAtDifferentTimes) {
  StoreHistory history;
  const auto total_after = [&history](std::uint64_t origin, std::uint64_t count) {
    history.note_removals({origin, count, 2 * count});
    const StoreHistory::Counts total = history.removals_since_reset();
    EXPECT_EQ(total.evicted, 2 * total.expired);
    return total.expired;
  };
  EXPECT_EQ(total_after(1, 100), 100U);
  EXPECT_EQ(total_after(2, 110), 110U);
  EXPECT_EQ(total_after(1, 105), 110U);  // a late answer
  EXPECT_EQ(total_after(3, 4), 110U);    // a restarted replica
  EXPECT_EQ(total_after(3, 9), 115U);
  EXPECT_EQ(total_after(1, 115), 115U);
  history.reset_removals();
  EXPECT_EQ(total_after(3, 10), 1U);
}

}  // namespace
}  // namespace annulus::proxy
