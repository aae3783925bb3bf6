// What is particular to format 6. The other tests of the log run in both formats.
#include "recovery/log/log_extent.h"

#include "tests/support/log_fixture.h"

namespace annulus::recovery {
namespace {

class LogExtentTest : public support::LogTest {
 protected:
  LogExtentTest() { writes_extents_ = true; }

  std::uint64_t gathered() { return log_->counters()[LogCounter::kGatheredBytes].get(); }
  const LogBlock& header_at(std::uint64_t position) {
    return *reinterpret_cast<const LogBlock*>(log_block(position));
  }
  std::uint8_t format_of_superblock(std::size_t copy) {
    return reinterpret_cast<const BlockHeader*>(platter_->block(kSuperblockAt[copy]))->version;
  }
  /// A value in which each block of a log would find a valid header for `position`, if the value
  /// began `offset` bytes into a block.
  static std::vector<std::byte> forged_value(std::uint32_t offset, std::uint64_t position) {
    std::vector<std::byte> blocks(std::size_t{4} * kBlockBytes);
    const std::span<std::byte> second = std::span(blocks).subspan(kBlockBytes);
    GroupWriter writer(second, {position, Instance{100}, {}});
    RecordPlace place;
    writer.add({.instance = Instance{99}, .ballot = consensus::Ballot{99}}, place);
    writer.finish(kIdentity, 1, position);
    return {blocks.begin() + offset, blocks.end()};
  }
};

TEST_F(LogExtentTest, TheDiskTakesWholePagesFromTheBufferAndHoldsItUntilTheWriteIsDone) {
  format(256);
  ASSERT_EQ(open(), "");
  disk_->hold = true;
  const std::byte* const buffer = pool_.allocate().data();
  accept(1, 50, 1, 30'000);
  log_->submit(now_);
  EXPECT_EQ(gathered(), 7 * kBlockBytes - kFrameHeadBytes);
  EXPECT_EQ(disk_->writes().at(0).data.size(), 8 * kBlockBytes);
  const dataplane::Slice other = pool_.allocate();
  EXPECT_NE(other.data(), buffer);
  disk_->hold = false;
  disk_->complete(0);
  poll();
  EXPECT_EQ(pool_.allocate().data(), buffer);
  EXPECT_EQ(read(1), 50U);
}

TEST_F(LogExtentTest, NoExtentIsLongerThanAStartSearchesForAHeader) {
  value_bytes_max_ = 1 << 20;
  format(4'096);
  ASSERT_EQ(open(), "");
  accept(1, 50, 1, value_bytes_max_);
  log_->submit(now_);
  poll();
  EXPECT_EQ(header_at(0).header.version, kBlockFormat);
  EXPECT_EQ(header_at(kExtentBlocksMax).header.position, kExtentBlocksMax);
  EXPECT_EQ(read(1), 50U);
}

TEST_F(LogExtentTest, AllThatHasWaitedGoesIntoOneWriteOfSeveralExtents) {
  format(4'096);
  ASSERT_EQ(open(), "");
  disk_->hold = true;
  for (std::uint64_t instance = 1; instance <= 30; ++instance) accept(instance, 50, 1, 30'000);
  poll();
  ASSERT_EQ(disk_->writes().size(), 1U);
  disk_->hold = false;
  disk_->complete(0);
  EXPECT_EQ(poll().durable, 30U);
  EXPECT_LE(header_at(0).extent_blocks, kExtentBlocksMax);
  for (const bool restarts : {false, true}) {
    ASSERT_EQ(restarts ? open() : "", "");
    for (std::uint64_t instance = 1; instance <= 30; ++instance) EXPECT_EQ(read(instance), 50U);
  }
}

TEST_F(LogExtentTest, ValuesOfEverySizeAndAlignmentComeBack) {
  format(4'096);
  ASSERT_EQ(open(), "");
  std::uint64_t last = 0;
  for (const std::uint32_t offset : {0U, 1U, 256U, 257U, 4'095U}) {
    for (const std::uint32_t bytes : {0U, 1U, 3'839U, 3'840U, 4'095U, 4'096U, 8'193U, kValueMax}) {
      ++last;
      accept(last, 50, 1, content(last, 50, bytes), offset);
    }
  }
  rest();
  ASSERT_EQ(open(), "");
  EXPECT_EQ(log_->findings(), "");
  for (std::uint64_t i = 1; i <= last; ++i) EXPECT_EQ(read(i), 50U) << i;
}

TEST_F(LogExtentTest, AWrongByteInAnyBlockOfAValueIsFound) {
  for (std::uint64_t block = 0; block < 5; ++block) {
    format(256);
    ASSERT_EQ(open(), "");
    accept(1, 50, 1, 18'000);
    rest();
    ASSERT_EQ(header_at(0).extent_blocks, 5U);
    accept(2, 50, 1, 18'000);
    rest();
    corrupt(block, 1'000);
    EXPECT_EQ(read(1), 0U) << block;
    ASSERT_EQ(open(), "");
    EXPECT_TRUE(log_->recovered().unknown.contains(Instance{1})) << block;
    EXPECT_EQ(read(2), 50U);
  }
}

TEST_F(LogExtentTest, ATornExtentDoesNotHideTheShorterOnesThatFollowIt) {
  format(256);
  ASSERT_EQ(open(), "");
  accept(1, 50, 1, 60'000);
  rest();
  const std::vector<std::byte> long_header(log_block(0), log_block(1));
  format(256);
  ASSERT_EQ(open(), "");
  for (std::uint64_t i = 1; i <= 3; ++i) {
    accept(i, 50, 1, 100);
    rest();
  }
  std::ranges::copy(long_header, log_block(0));
  ASSERT_EQ(open(), "");
  EXPECT_EQ(read(1), 0U);
  EXPECT_EQ(read(2), 50U);
  EXPECT_EQ(read(3), 50U);
}

TEST_F(LogExtentTest, AValueCannotPassForABlockOfTheLog) {
  constexpr std::uint32_t kCopiedFrom = sizeof(LogBlock) + sizeof(LogExtentRecord);
  for (const bool is_gathered : {true, false}) {
    format(256);
    ASSERT_EQ(open(), "");
    const std::vector<std::byte> value =
        is_gathered ? forged_value(kFrameHeadBytes, 2) : forged_value(kCopiedFrom, 1);
    accept(1, 50, 1, value, is_gathered ? kFrameHeadBytes : 1'000);
    rest();
    ASSERT_EQ(open(), "");
    ASSERT_EQ(log_->recovered().accepted.size(), 1U);
    EXPECT_EQ(log_->recovered().accepted[0].bytes, value);
    std::memset(log_block(0), 0, kBlockBytes);
    ASSERT_EQ(open(), "");
    EXPECT_TRUE(log_->recovered().accepted.empty());
  }
}

TEST_F(LogExtentTest, ExtentsFollowBlocksOnceBothSuperblocksKeepEarlierReleasesOut) {
  writes_extents_ = false;
  format(256);
  ASSERT_EQ(open(), "");
  accept(1, 50, 1, 10'000);
  accept(2, 50, 1, 10'000);
  rest();
  EXPECT_EQ(gathered(), 0U);
  writes_extents_ = true;
  ASSERT_EQ(open(), "");
  EXPECT_EQ(format_of_superblock(0), kExtentFormat);
  EXPECT_EQ(format_of_superblock(1), kExtentFormat);
  accept(3, 50, 1, 10'000);
  rest();
  EXPECT_NE(gathered(), 0U);
  ASSERT_EQ(open(), "");
  for (std::uint64_t i = 1; i <= 3; ++i) EXPECT_EQ(read(i), 50U) << i;
}

TEST_F(LogExtentTest, ATrimmedLogBeginsWithAHeaderWhereverItIsInItsRing) {
  format(300);
  ASSERT_EQ(open(), "");
  for (std::uint64_t i = 1; i <= 200; ++i) {
    accept(i, 50, i, static_cast<std::uint32_t>(20'000 + 211 * i));
    if (i > 5) log_->trim(Instance{i - 5});
    rest();
    if (i % 7 != 0) continue;
    ASSERT_EQ(open(), "");
    ASSERT_EQ(log_->findings(), "") << i;
    ASSERT_EQ(read(i - 5), 50U);
  }
}

TEST_F(LogExtentTest, AStartReadsOnlyTheEndOfALogOfLongExtents) {
  format(16'384);
  ASSERT_EQ(open(), "");
  constexpr std::uint64_t kLast = 4 * consensus::kUndecidedMax;
  for (std::uint64_t i = 1; i <= kLast; ++i) {
    accept(i, 50, i, 12'000);
    if (i % 32 == 0) poll();
  }
  rest();
  support::MemoryDisk disk(platter_);
  const auto scan = scan_log(disk, kIdentity, ScanExtent::kEnd);
  ASSERT_TRUE(scan.ok());
  EXPECT_TRUE((*scan)->damage.empty());
  EXPECT_GT((*scan)->read_from, (*scan)->tail / 2);
  ASSERT_EQ(open(), "");
  while (poll().busy) {
  }
  EXPECT_EQ(log_->findings(), "");
  for (std::uint64_t i = 1; i <= kLast; i += 97) EXPECT_EQ(read(i), 50U) << i;
}

}  // namespace
}  // namespace annulus::recovery
