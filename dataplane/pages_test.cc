#include "dataplane/pages.h"

#include <gtest/gtest.h>
#include <sys/prctl.h>

#include <algorithm>

#include "dataplane/mapping.h"

namespace annulus::dataplane {
namespace {

TEST(Pages, TheLargestPageIsAMultipleOfThisMachines) {
  EXPECT_EQ(kPageBytesMax % page_bytes(), 0U);
}

TEST(Pages, GivingBackSparesThePagesThatAreSharedWithNeighbours) {
  const std::size_t page = page_bytes();
  Mapping mapping(4 * page);
  const std::span memory(mapping.data(), mapping.size());
  const auto zeros_after = [&](std::size_t from, std::size_t to) {
    std::ranges::fill(memory, std::byte{1});
    give_back_whole_pages(memory.subspan(from, to - from));
    const auto is_zero = [](std::byte byte) { return byte == std::byte{0}; };
    EXPECT_TRUE(std::ranges::none_of(memory.first(from), is_zero));
    EXPECT_TRUE(std::ranges::none_of(memory.subspan(to), is_zero));
    return static_cast<std::size_t>(std::ranges::count_if(memory, is_zero));
  };
  EXPECT_EQ(zeros_after(page, 3 * page), 2 * page);
  EXPECT_EQ(zeros_after(page, 3 * page - page / 2), page);
  EXPECT_EQ(zeros_after(1, 3 * page + 1), 2 * page);
  EXPECT_EQ(zeros_after(1, 2 * page - 1), 0U);
  EXPECT_EQ(zeros_after(1, 2), 0U);
}

TEST(Pages, AProcessDeclinesHugePagesOnlyIfTheyAreLargerThan2Mib) {
  const int before = prctl(PR_GET_THP_DISABLE, 0, 0, 0, 0);
  if (before < 0) GTEST_SKIP() << "this kernel or emulator lacks PR_GET_THP_DISABLE";
  for (const std::size_t page : {4'096, 16'384, 65'536}) {
    ASSERT_EQ(prctl(PR_SET_THP_DISABLE, 0, 0, 0, 0), 0);
    decline_large_huge_pages(page);
    EXPECT_EQ(prctl(PR_GET_THP_DISABLE, 0, 0, 0, 0), page == 4'096 ? 0 : 1) << page;
  }
  prctl(PR_SET_THP_DISABLE, before, 0, 0, 0);
}

}  // namespace
}  // namespace annulus::dataplane
