#include "dataplane/background/memory_releaser.h"

#include <gtest/gtest.h>

#include "dataplane/mapping.h"
#include "dataplane/pages.h"

namespace annulus::dataplane {
namespace {

/// A block that has been released reads as zero.
class ReleasableBlocksTest : public testing::Test {
 protected:
  static constexpr std::uint32_t kBlocks = 500;

  std::byte& byte_of(std::uint32_t block) { return memory_.data()[block * kPageBytesMax]; }

  Mapping memory_{kBlocks * kPageBytesMax};
  ReleasableBlocks blocks_{memory_.data(), kPageBytesMax, kBlocks};
};

TEST_F(ReleasableBlocksTest, OnlyBlocksThatStayFreeAreReleased) {
  for (std::uint32_t i = 0; i < kBlocks; ++i) {
    byte_of(i) = std::byte{1};
    blocks_.mark_free(i);
  }
  for (int i = 1; i < ReleasableBlocks::kRoundsUntilRelease; ++i) ReleasableBlocks::release_all();
  for (std::uint32_t i = 0; i < kBlocks; i += 47) blocks_.mark_used(i);
  ReleasableBlocks::release_all();
  for (std::uint32_t i = 0; i < kBlocks; ++i)
    EXPECT_EQ(byte_of(i) != std::byte{}, i % 47 == 0) << i;
}

TEST_F(ReleasableBlocksTest, ABlockThatIsUsedDuringAReleaseKeepsItsContent) {
  constexpr std::uint32_t kHeld = 50;
  for (std::uint32_t i = 0; i < kBlocks; ++i) blocks_.mark_free(i);
  std::atomic<int> rounds{0};
  const std::jthread releaser([&](const std::stop_token& stop) {
    for (; !stop.stop_requested(); ++rounds) ReleasableBlocks::release_all();
  });
  for (std::uint32_t i = 0; i < 4 * kBlocks || rounds < 2'000; ++i) {
    blocks_.mark_used(i % kBlocks);
    byte_of(i % kBlocks) = std::byte{1};
    if (i < kHeld) continue;
    ASSERT_EQ(byte_of((i - kHeld) % kBlocks), std::byte{1});
    blocks_.mark_free((i - kHeld) % kBlocks);
  }
}

}  // namespace
}  // namespace annulus::dataplane
