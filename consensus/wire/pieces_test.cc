#include "consensus/wire/pieces.h"

#include <gtest/gtest.h>

#include <vector>

namespace annulus::consensus {
namespace {

TEST(Pieces, OnlyTheLastPieceIsShort) {
  const Pieces pieces{25, 10};
  EXPECT_EQ(pieces.count(), 3u);
  EXPECT_EQ(pieces.size(1), 10u);
  EXPECT_EQ(pieces.offset(2), 20u);
  EXPECT_EQ(pieces.size(2), 5u);
  EXPECT_EQ((Pieces{30, 10}.count()), 3u);
  EXPECT_EQ((Pieces{0, 10}.count()), 0u);
  EXPECT_EQ((Pieces{0xffffffff, 0x80000000}.count()), 2u) << "the count does not overflow";
}

TEST(PieceJoiner, NamesWhatIsMissingAndRefusesDuplicates) {
  const std::array<std::byte, 1> piece{};
  std::array<std::byte, 64> whole{};
  PieceJoiner<> joiner(64, 1);
  EXPECT_EQ(joiner.missing(), ~std::uint64_t{0});
  for (const std::uint32_t index : {2u, 0u, 63u}) joiner.add(index, piece, whole.data());
  EXPECT_EQ(joiner.first_missing(), 1u);
  EXPECT_EQ(joiner.missing(), lowest_bits(63) & ~std::uint64_t{0b101});
  EXPECT_EQ(joiner.missing(1), joiner.missing() >> 1);
  for (const std::uint32_t index : {0u, 2u, 63u, 64u}) EXPECT_FALSE(joiner.awaits(index));
  EXPECT_TRUE(joiner.awaits(1));
  joiner.finish();
  EXPECT_EQ(joiner.missing(), 0u);
  EXPECT_FALSE(joiner.awaits(1));
}

template <std::uint32_t kWindow>
void join_each_window_backwards() {
  const Pieces pieces{(3 * kWindow + 5) * 3 - 1, 3};
  std::vector<std::byte> sent(pieces.bytes);
  for (std::size_t i = 0; i < sent.size(); ++i) sent[i] = static_cast<std::byte>(i % 251);
  std::vector<std::byte> joined(pieces.bytes);
  PieceJoiner<kWindow> joiner(pieces.count(), pieces.piece_bytes);
  joiner.add(0, pieces.piece(sent.data(), 0), joined.data());
  for (std::uint32_t first = 1; first < pieces.count(); first += kWindow) {
    ASSERT_EQ(joiner.first_missing(), first);
    EXPECT_FALSE(joiner.awaits(first + kWindow));
    for (std::uint32_t i = std::min(first + kWindow, pieces.count()); i-- != first;) {
      ASSERT_TRUE(joiner.awaits(i) && !joiner.complete());
      joiner.add(i, pieces.piece(sent.data(), i), joined.data());
    }
  }
  EXPECT_TRUE(joiner.complete());
  EXPECT_EQ(joined, sent);
}

TEST(PieceJoiner, JoinsAStringThatIsLongerThanItsWindow) {
  join_each_window_backwards<64>();
  join_each_window_backwards<1'024>();
}

}  // namespace
}  // namespace annulus::consensus
