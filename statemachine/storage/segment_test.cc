#include "statemachine/segment.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <thread>
#include <vector>

namespace annulus::statemachine {
namespace {

TEST(SegmentStore, GivesEveryIdOnceUntilItIsFull) {
  SegmentStore store(1, 4096, 3);
  std::vector<SegmentId> ids;
  while (const auto id = store.create(7)) ids.push_back(*id);
  std::sort(ids.begin(), ids.end());
  EXPECT_EQ(ids, (std::vector{SegmentId{0}, SegmentId{1}, SegmentId{2}}));
  store.destroy(SegmentId{1});
  EXPECT_EQ(store.count(), 2u);
  EXPECT_EQ(store.create(7), SegmentId{1});
  EXPECT_EQ(store.create(7), std::nullopt);
}

TEST(SegmentStore, SegmentsThatAreUsedAgainAreZero) {
  SegmentStore store(1, 4096, 1);
  const SegmentId id = *store.create(0);
  store.at(id)[4095] = std::byte{1};
  store.destroy(id);
  EXPECT_EQ(store.at(*store.create(0))[4095], std::byte{0});
}

TEST(SegmentStore, SeveralWorkersTakeAndGiveBackAtATime) {
  constexpr std::uint32_t kWorkers = 4;
  constexpr std::uint32_t kHeld = 8;
  SegmentStore store(1, 4096, kWorkers * kHeld);
  const auto work = [&store](std::uint32_t worker) {
    std::vector<SegmentId> held;
    for (std::uint32_t turn = 0; turn < 4'000; ++turn) {
      if (held.size() < kHeld) {
        held.push_back(*store.create(worker));
      } else {
        const std::size_t i = turn * 7 % kHeld;
        ASSERT_EQ(store.header(held[i]).key_class, worker);
        store.destroy(held[i]);
        held.erase(held.begin() + static_cast<std::ptrdiff_t>(i));
      }
    }
    for (const SegmentId id : held) store.destroy(id);
  };
  std::vector<std::thread> workers;
  for (std::uint32_t i = 0; i < kWorkers; ++i) workers.emplace_back(work, i);
  for (std::thread& worker : workers) worker.join();
  EXPECT_EQ(store.count(), 0u);
}

}  // namespace
}  // namespace annulus::statemachine
