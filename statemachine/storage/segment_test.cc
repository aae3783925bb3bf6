#include "statemachine/segment.h"

#include <gtest/gtest.h>
#include <sys/mman.h>

#include <algorithm>
#include <chrono>
#include <thread>
#include <vector>

#include "dataplane/background/page_toucher.h"
#include "statemachine/batch.h"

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

TEST(SegmentStore, ListsTheSegmentsOfAClassWhateverItsNumber) {
  SegmentStore store(1, 4'096, 2'000);
  std::vector<SegmentId> expected;
  for (std::uint32_t i = 0; i < 2'000; ++i) {
    const SegmentId id = *store.create(7 + i % 3 * 256);
    if (i % 3 == 1) expected.push_back(id);
  }
  store.reassign(expected.back(), 7);
  expected.pop_back();
  store.destroy(expected.front());
  expected.erase(expected.begin());
  EXPECT_EQ(store.segments_of(7 + 256), expected);
  EXPECT_TRUE(store.segments_of(8).empty());
}

TEST(SegmentStore, LeavesTheGapBehindEachSegment) {
  SegmentStore store(1, 8'192, 1'024, 4'096);
  while (const auto id = store.create(0)) store.at(*id)[8'191] = std::byte{1};
  EXPECT_EQ(store.at(SegmentId{1'023}) - store.at(SegmentId{0}), 1'023 * 12'288);
  EXPECT_EQ(store.segment_bytes(), 8'192U);
}

TEST(SegmentStore, ClearsOnlyWhatALongCommandHasUsed) {
  constexpr std::uint32_t kSegmentBytes = 1 << 20;
  constexpr std::uint32_t kUsedBytes = 100'000;
  SegmentStore store(kSystemService, kSegmentBytes, 1);
  const SegmentId id = *store.create(0);
  std::byte* const body = store.at(id) + sizeof(SegmentHeader);
  std::byte* const end = store.at(id) + kSegmentBytes;
  store.header(id).used_bytes = kUsedBytes;
  std::fill(body, store.at(id) + kUsedBytes, std::byte{1});
  store.destroy(id);
  ASSERT_EQ(mprotect(end - kSegmentBytes / 2, kSegmentBytes / 2, PROT_READ), 0);
  ASSERT_EQ(store.create(0), id);
  EXPECT_EQ(std::count(body, end, std::byte{0}), end - body);
}

TEST(SegmentStore, HasTheMemoryOfItsNextSegmentsTouchedByAnotherThread) {
  constexpr std::uint32_t kSegmentBytes = 64 << 10;
  constexpr std::size_t kMiB = 1 << 20;
  const dataplane::PageToucher toucher;
  SegmentStore store(1, kSegmentBytes, 1'024);
  std::byte* const base = store.at(*store.create(0));
  if (madvise(base, 4'096, MADV_POPULATE_WRITE) != 0) GTEST_SKIP() << "it needs Linux 5.14";
  const auto is_resident = [base](std::size_t offset) {
    unsigned char flags = 0;
    return mincore(base + offset, 4'096, &flags) == 0 && (flags & 1U) != 0;
  };
  while (std::size_t{store.count()} * kSegmentBytes < 40 * kMiB) ASSERT_TRUE(store.create(0));
  for (int waits = 0; waits < 30'000 && !is_resident(56 * kMiB - 4'096); ++waits) {
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  EXPECT_TRUE(is_resident(40 * kMiB));
  EXPECT_TRUE(is_resident(56 * kMiB - 4'096));
  EXPECT_FALSE(is_resident(56 * kMiB));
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
