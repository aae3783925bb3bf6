#include "statemachine/batch/block_arena.h"

#include <gtest/gtest.h>

#include <optional>
#include <thread>

namespace annulus::statemachine {
namespace {

using dataplane::Slice;

Slice commit_byte(BlockArena& arena, int value, std::uint32_t bytes = 1) {
  *arena.at() = static_cast<std::byte>(value);
  return arena.commit(bytes);
}

TEST(BlockArena, RecentSlicesOfABlockShareNoReferenceCount) {
  BlockArena arena(2, 65'536);
  ASSERT_TRUE(arena.next_block());
  Slice earlier = commit_byte(arena, 0);
  for (int i = 1; i < 200; ++i) {
    const Slice later = commit_byte(arena, i);
    EXPECT_NE(later.buffer(), earlier.buffer());
    EXPECT_EQ(later.data(), earlier.data() + 64);
    earlier = later;
  }
}

TEST(BlockArena, ABlockStartsOverOnlyWhenNoSliceOfItIsHeld) {
  for (const std::size_t kept : {0U, 5U, 99U}) {
    BlockArena arena(2, 65'536);
    ASSERT_TRUE(arena.next_block());
    const std::byte* const start = arena.at();
    std::vector<Slice> slices(100);
    for (Slice& slice : slices) slice = commit_byte(arena, 1);
    Slice part = slices[kept].part(0, 1);
    slices.clear();
    arena.rewind_if_unused();
    EXPECT_NE(arena.at(), start) << kept;
    part.reset();
    arena.rewind_if_unused();
    EXPECT_EQ(arena.at(), start) << kept;
  }
}

TEST(BlockArena, ASliceThatIsHeldKeepsOnlyItsOwnBlock) {
  BlockArena arena(3, 4'096);
  ASSERT_TRUE(arena.next_block());
  const Slice held = commit_byte(arena, 7);
  for (int i = 0; i < 100; ++i) {
    ASSERT_TRUE(arena.next_block()) << i;
    commit_byte(arena, 1);
  }
  EXPECT_EQ(*held.data(), std::byte{7});
}

TEST(BlockArena, ASliceOutlivesItsArenaOnAnotherThread) {
  std::optional<BlockArena> arena(std::in_place, 2, 4'096);
  arena->next_heap_block();
  std::thread holder([slice = commit_byte(*arena, 7)] { EXPECT_EQ(*slice.data(), std::byte{7}); });
  const Slice last = commit_byte(*arena, 8);
  arena.reset();
  holder.join();
  EXPECT_EQ(*last.data(), std::byte{8});
}

}  // namespace
}  // namespace annulus::statemachine
