// Blocks are free again only when nothing lies in them.
#include "recovery/store/space_map.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <random>

namespace annulus::recovery {
namespace {

constexpr std::uint64_t kBlock = kBlockBytes;
constexpr std::uint64_t kFirstFree = kSegmentsAt * kBlock;

TEST(SpaceMap, LowestBlocksComeFirstAndFreedNeighboursJoin) {
  SpaceMap space(kFirstFree + 4 * kBlock, {});
  for (std::uint64_t i = 0; i < 4; ++i) {
    EXPECT_EQ(space.allocate(kBlock, 1), kFirstFree + i * kBlock);
  }
  EXPECT_FALSE(space.allocate(kBlock, 1));
  space.release(kFirstFree);
  space.release(kFirstFree + 2 * kBlock);
  EXPECT_FALSE(space.allocate(2 * kBlock, 1));
  space.release(kFirstFree + kBlock);
  EXPECT_EQ(space.used_bytes(), kBlock);
  EXPECT_EQ(space.allocate(3 * kBlock, 1), kFirstFree);
}

TEST(SpaceMap, EveryAllocationIsTheLowestThatFits) {
  std::vector<char> is_used(6'000);
  SpaceMap space(kFirstFree + is_used.size() * kBlock + 100, {});
  std::vector<std::pair<std::ptrdiff_t, std::ptrdiff_t>> held;  // the first block, and the count
  std::mt19937_64 random(1);
  for (int step = 0; step < 4'000; ++step) {
    const auto blocks = static_cast<std::ptrdiff_t>(1 + random() % (step % 3 == 0 ? 300 : 20));
    const auto lowest = std::search_n(is_used.begin(), is_used.end(), blocks, 0);
    const auto offset = space.allocate(static_cast<std::uint64_t>(blocks) * kBlock, 1);
    ASSERT_EQ(offset.has_value(), lowest != is_used.end());
    if (offset) {
      ASSERT_EQ(*offset,
                kFirstFree + static_cast<std::uint64_t>(lowest - is_used.begin()) * kBlock);
      std::fill_n(lowest, blocks, 1);
      held.emplace_back(lowest - is_used.begin(), blocks);
    }
    if (offset && step % 3 == 1) continue;
    std::swap(held[random() % held.size()], held.back());
    space.release(kFirstFree + static_cast<std::uint64_t>(held.back().first) * kBlock);
    std::fill_n(is_used.begin() + held.back().first, held.back().second, 0);
    held.pop_back();
  }
}

TEST(SpaceMap, ExtentsOfARootThatShareABlockKeepItUntilBothAreReleased) {
  const Extent first{.offset = kFirstFree + kBlock, .bytes = 100U};
  const Extent second{.offset = first.end(), .bytes = kBlockBytes};
  SpaceMap space(kFirstFree + 3 * kBlock, {second, first});
  EXPECT_EQ(space.used_bytes(), 2 * kBlock);
  EXPECT_EQ(space.allocate(kBlock, 1), kFirstFree);
  space.release(first.offset);
  EXPECT_FALSE(space.allocate(kBlock, 1));
  space.release(second.offset);
  EXPECT_EQ(space.allocate(2 * kBlock, 1), kFirstFree + kBlock);
}

TEST(SpaceMap, RetiredExtentStaysWhileItsRootIsKept) {
  const Extent extent{.offset = kFirstFree, .bytes = 100U};
  SpaceMap space(kFirstFree + kBlock, {extent});
  space.retire(extent, 5);
  space.release_before(5);
  EXPECT_EQ(space.retired_bytes(), 100u);
  EXPECT_FALSE(space.allocate(kBlock, 1));
  space.release_before(6);
  EXPECT_EQ(space.retired_bytes(), 0u);
  EXPECT_EQ(space.allocate(kBlock, 1), kFirstFree);
}

}  // namespace
}  // namespace annulus::recovery
