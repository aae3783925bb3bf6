// How long a replica keeps an offered reply, and what it answers to pulls.
#include "consensus/learner/offered_replies.h"

#include <gtest/gtest.h>

#include <vector>

namespace annulus::consensus {
namespace {

class OfferedRepliesTest : public testing::Test {
 protected:
  static constexpr Endpoint kClient{1, 4'000};

  void offer(Nanos now = 0) {
    offered_.add(kClient, 7, 100, dataplane::copy_to_heap(std::vector<std::byte>(250)), now);
  }
  /// The sizes of the chunks that answer it.
  std::vector<std::uint32_t> pull(const ReplyPull& message, Nanos now = 0,
                                  const Endpoint& from = kClient) {
    offered_.on_pull(from, message, now, effects_);
    std::vector<std::uint32_t> sizes;
    for (const Outgoing& out : effects_.frames()) sizes.push_back(out.payload.size());
    effects_.clear();
    return sizes;
  }

  OfferedReplies offered_;
  Effects effects_;
};

TEST_F(OfferedRepliesTest, ChunksBeyondTheEndAreNotSent) {
  offer();
  EXPECT_EQ(pull({.ticket = 7, .chunks = 0b111101}), (std::vector<std::uint32_t>{100, 50}));
  EXPECT_TRUE(pull({.ticket = 7, .chunks = ~std::uint64_t{0}, .first = UINT32_MAX}).empty());
}

TEST_F(OfferedRepliesTest, OnlyItsClientGetsIt) {
  offer();
  EXPECT_EQ(pull({.ticket = 7, .chunks = 1}, 0, {2, 4'000}), std::vector<std::uint32_t>{0});
}

TEST_F(OfferedRepliesTest, EqualRepliesAreKeptOnceUntilEachIsReleased) {
  offer();
  offer();
  pull({.ticket = 7, .releases = 1});
  EXPECT_EQ(offered_.size(), 1u);
  pull({.ticket = 7, .releases = 1});
  EXPECT_EQ(offered_.size(), 0u);
}

TEST_F(OfferedRepliesTest, ReplyExpiresUnlessItsClientMentionsIt) {
  offer();
  pull({.ticket = 7}, kSecond);
  EXPECT_EQ(offered_.expire(OfferedReplies::kKeptFor), kSecond + OfferedReplies::kKeptFor);
  EXPECT_EQ(offered_.expire(kSecond + OfferedReplies::kKeptFor), kNever);
  EXPECT_EQ(pull({.ticket = 7, .chunks = 1}), std::vector<std::uint32_t>{0});
}

}  // namespace
}  // namespace annulus::consensus
