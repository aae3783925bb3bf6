// The small structures that threads share without a lock.
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <thread>
#include <vector>

#include "dataplane/lock_free/index_stack.h"
#include "dataplane/lock_free/seqlock.h"
#include "dataplane/lock_free/turn_gap.h"

namespace annulus::dataplane {
namespace {

constexpr int kRepeats = 50'000;

TEST(IndexStack, GivesEachIndexToOneThreadAtATime) {
  IndexStack stack(3);
  std::array<int, 3> uses{};
  for (std::uint32_t index = 0; index < uses.size(); ++index) stack.push(index);
  const auto use = [&] {
    for (int i = 0; i < kRepeats; ++i) {
      const std::uint32_t index = stack.pop().value();
      ++uses[index];
      stack.push(index);
    }
  };
  { const std::array threads{std::jthread(use), std::jthread(use), std::jthread(use)}; }
  EXPECT_EQ(uses[0] + uses[1] + uses[2], 3 * kRepeats);
  EXPECT_TRUE(stack.pop() && stack.pop() && stack.pop() && !stack.pop());
}

TEST(Seqlock, NoReaderSeesHalfOfAChange) {
  using Numbers = std::array<int, 31>;
  Seqlock<Numbers> shared;
  std::atomic<int> changes{0};
  const auto change = [&] {
    for (int i = 0; i < kRepeats; ++i) {
      shared.try_change([&](Numbers& numbers) {
        numbers.fill(numbers[0] + 1);
        ++changes;
      });
      const Numbers seen = shared.load();
      ASSERT_EQ(seen.front(), seen.back());
    }
  };
  { const std::array threads{std::jthread(change), std::jthread(change)}; }
  EXPECT_EQ(shared.load()[0], changes);
}

TEST(TurnGap, TheCoreHasNoTurnWhileTheGapIsOpen) {
  TurnGap gap;
  int shared = 0;
  int turns = 0;
  std::jthread core([&] {
    for (int i = 0; i < kRepeats; ++i) {
      if (const TurnGap::Turn turn(gap); turn) {
        ++shared;
        ++turns;
      }
    }
  });
  for (int i = 0; i < kRepeats; ++i) {
    gap.open();
    ++shared;
    gap.close();
  }
  core.join();
  EXPECT_EQ(shared, turns + kRepeats);
  gap.open();
  EXPECT_FALSE(TurnGap::Turn(gap));
  gap.close();
  EXPECT_TRUE(TurnGap::Turn(gap));
}

}  // namespace
}  // namespace annulus::dataplane
