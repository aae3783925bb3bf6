#include "dataplane/pages.h"

#include <gtest/gtest.h>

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

}  // namespace
}  // namespace annulus::dataplane
