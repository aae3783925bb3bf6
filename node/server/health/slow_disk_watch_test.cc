#include "node/server/health/slow_disk_watch.h"

#include <gtest/gtest.h>

namespace annulus::tools {
namespace {

TEST(SlowDiskWatch, ReportsOnlyRecentAndLastingDelays) {
  dataplane::Histogram writes;
  SlowDiskWatch watch;
  const auto period = [&](int count, std::uint64_t milliseconds) {
    for (int i = 0; i < count; ++i) writes.record(milliseconds * kMillisecond);
    watch.note(writes.snapshot());
    return watch.slow_write_ms();
  };
  EXPECT_EQ(period(10'000, 1), 0U);
  EXPECT_EQ(period(4, 2'000), 0U);
  EXPECT_EQ(period(100, 1), 0U);
  EXPECT_EQ(period(1, 800), 0U);
  EXPECT_EQ(period(1, 800) / 100, 8U);
  EXPECT_EQ(period(0, 0) / 100, 8U);
  EXPECT_EQ(period(1, 1), 0U);
}

}  // namespace
}  // namespace annulus::tools
