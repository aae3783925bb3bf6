#include "statemachine/batch/block_arena.h"

#include <gtest/gtest.h>
#include <sys/mman.h>

#include <chrono>
#include <thread>

#include "dataplane/pages.h"

namespace annulus::statemachine {
namespace {

TEST(BlockArena, HasItsNextBlockTouchedOnceItOutgrowsTheFirst) {
  constexpr std::size_t kBlockBytes = dataplane::PageToucher::kBytes;
  const dataplane::PageToucher toucher;
  BlockArena arena(4, kBlockBytes);
  ASSERT_TRUE(arena.next_block());
  std::byte* const first = arena.at();
  if (madvise(first, 4'096, MADV_POPULATE_WRITE) != 0) {
    GTEST_SKIP() << "it needs Linux 5.14, and pages of 4 KiB";
  }
  const auto is_touched = [first](std::size_t block) {
    unsigned char flags = 0;
    std::byte* const last_page = first + (block + 1) * kBlockBytes - dataplane::page_bytes();
    return mincore(last_page, 1, &flags) == 0 && (flags & 1U) != 0;
  };
  const dataplane::Slice held = arena.commit(1);
  ASSERT_TRUE(arena.next_block());
  for (int waits = 0; waits < 30'000 && !is_touched(2); ++waits) {
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  EXPECT_FALSE(is_touched(1));
  EXPECT_TRUE(is_touched(2));
  EXPECT_FALSE(is_touched(3));
}

}  // namespace
}  // namespace annulus::statemachine
