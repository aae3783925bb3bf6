#include "services/kv/collections/page_directory.h"

#include <gtest/gtest.h>

#include <limits>
#include <random>
#include <vector>

#include "services/kv/collections/page_heap.h"

namespace annulus::statemachine::kv {
namespace {

constexpr std::uint32_t kChunk = PageDirectory::kPagesPerChunk;

TEST(PageDirectory, GivesMemoryBackAlthoughTheFirstAndTheLastPageRemain) {
  PageDirectory directory;
  Page page{};
  constexpr PageNumber kLast = 20 * kChunk;
  for (PageNumber number = 1; number <= kLast; ++number) ASSERT_EQ(directory.add(page), number);
  EXPECT_EQ(directory.count_allocated_chunks(), 20U);
  for (PageNumber number = 2; number < kLast; ++number) directory.remove(number);
  EXPECT_EQ(directory.count_allocated_chunks(), 2U);
  directory.remove(1);
  directory.remove(kLast);
  EXPECT_EQ(directory.count_allocated_chunks(), 0U);
}

TEST(PageDirectory, KeepsTheNumbersOfLoadedPages) {
  PageDirectory directory;
  Page loaded{};
  Page other{};
  EXPECT_TRUE(directory.insert(3 * kChunk, loaded));
  EXPECT_FALSE(directory.insert(3 * kChunk, other));
  EXPECT_EQ(&directory[3 * kChunk], &loaded);
  for (const PageNumber number : {kNoPage, kChunk, std::numeric_limits<PageNumber>::max()}) {
    EXPECT_FALSE(directory.contains(number)) << number;
  }
  for (PageNumber number = 1; number < 3 * kChunk; ++number) {
    ASSERT_EQ(directory.add(other), number);
  }
  EXPECT_EQ(directory.add(other), 3 * kChunk + 1);
}

TEST(PageDirectory, AgreesWithAnArrayUnderRandomChanges) {
  std::mt19937_64 random(1);
  std::vector<Page> pages(20'000);
  std::vector<Page*> expected(pages.size() + 2);  // by number
  PageDirectory directory;
  for (Page& page : pages) {
    const auto number = static_cast<PageNumber>(1 + random() % (std::uint64_t{3} * kChunk));
    if (expected[number] == nullptr || random() % 3 == 0) {
      PageNumber lowest = 1;
      while (expected[lowest] != nullptr) ++lowest;
      ASSERT_EQ(directory.add(page), lowest);
      expected[lowest] = &page;
    } else if (random() % 3 == 0) {
      directory.relocate(number, page);
      expected[number] = &page;
    } else {
      directory.remove(number);
      expected[number] = nullptr;
    }
  }
  for (PageNumber number = 0; number < expected.size(); ++number) {
    ASSERT_EQ(directory.contains(number) ? &directory[number] : nullptr, expected[number]);
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv
