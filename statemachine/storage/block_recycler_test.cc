#include "statemachine/storage/block_recycler.h"

#include <gtest/gtest.h>

#include <cstring>
#include <set>

namespace annulus::statemachine {
namespace {

constexpr std::size_t kRecycledBytes = 3 * BlockRecycler::kPageBytes;

TEST(BlockRecyclerTest, TheBlockThatCameBackLastIsTakenFirst) {
  static BlockRecycler& recycler = BlockRecycler::create(kRecycledBytes, 4);
  std::shared_ptr<std::byte> first = recycler.take(kRecycledBytes);
  std::shared_ptr<std::byte> second = recycler.take(1);
  const std::array<const std::byte*, 2> places{first.get(), second.get()};
  second.reset();
  first.reset();
  first = recycler.take(100);
  second = recycler.take(kRecycledBytes);
  EXPECT_EQ(first.get(), places[0]);
  EXPECT_EQ(second.get(), places[1]);
}

TEST(BlockRecyclerTest, BlocksBeyondItsSizeOrItsNumberAreAlignedAndApartToo) {
  static BlockRecycler& recycler = BlockRecycler::create(kRecycledBytes, 2);
  std::vector<std::pair<std::shared_ptr<std::byte>, std::size_t>> taken;
  for (const std::size_t bytes :
       {kRecycledBytes + 1, kRecycledBytes, kRecycledBytes, kRecycledBytes}) {
    std::byte* const block = taken.emplace_back(recycler.take(bytes), bytes).first.get();
    EXPECT_EQ(reinterpret_cast<std::uintptr_t>(block) % BlockRecycler::kPageBytes, 0U);
    std::memset(block, static_cast<int>(taken.size()), bytes);
  }
  for (int number = 1; const auto& [block, bytes] : taken) {
    const std::set<std::byte> content(block.get(), block.get() + bytes);
    EXPECT_EQ(content, std::set{static_cast<std::byte>(number++)});
  }
}

}  // namespace
}  // namespace annulus::statemachine
