// Blocks are free again only when nothing lies in them.
#include "recovery/store/space_map.h"

#include <gtest/gtest.h>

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
