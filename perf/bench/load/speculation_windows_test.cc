#include "perf/bench/load/speculation_windows.h"

#include <gtest/gtest.h>

namespace annulus::bench {
namespace {

using consensus::Instance;

TEST(SpeculationWindows, ABatchTakesAsLongAsItsLastCommand) {
  SpeculationWindows windows;
  for (std::uint64_t instance = 128; instance < 256; ++instance) {
    const Nanos time = instance < 144 ? 80 : instance < 160 ? 100 : 5'000;
    windows.record(Instance{instance}, time);
    windows.record(Instance{instance}, time / 2);
  }
  const TrialCycles found = windows.cycles();
  ASSERT_EQ(found.count, 1U);
  EXPECT_EQ(found.cycles[0].first, 80);
  EXPECT_EQ(found.cycles[0].second, 100);
  EXPECT_EQ(found.cycles[0].whole, (80 + 100 + 6 * 5'000) / 8);
}

TEST(SpeculationWindows, OneMoreBatchOfTheSlowerReplicaChangesLittle) {
  SpeculationWindows windows;
  for (std::uint64_t instance = 128; instance < 160; ++instance) {
    windows.record(Instance{instance}, instance % 16 < (instance < 144 ? 7 : 9) ? 400 : 460);
  }
  EXPECT_EQ(windows.cycles().cycles[0].first, 435);
  EXPECT_EQ(windows.cycles().cycles[0].second, 425);
}

TEST(SpeculationWindows, AStallDoesNotCountAndAPartialCycleIsLeftOut) {
  SpeculationWindows windows;
  for (std::uint64_t instance = 10; instance < 160; ++instance) {
    windows.record(Instance{instance}, instance == 130 ? kSecond : 100);
  }
  const TrialCycles found = windows.cycles();
  ASSERT_EQ(found.count, 1U);
  EXPECT_EQ(found.cycles[0].first, 100);
}

}  // namespace
}  // namespace annulus::bench
