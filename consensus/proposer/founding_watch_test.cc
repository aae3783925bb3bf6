#include "consensus/proposer/founding_watch.h"

#include "consensus/wire/read_messages.h"

#include <gtest/gtest.h>

#include <span>

namespace annulus::consensus {
namespace {

class FoundingWatchTest : public testing::Test {
 protected:
  using Verdict = FoundingWatch::Verdict;
  static constexpr FoundingId kFirst = make_founding_id(1'000, true);
  static constexpr FoundingId kSecondFounding = make_founding_id(2'000, true);
  static constexpr std::uint64_t kOwnEpoch = 9;

  FoundingWatchTest() { EXPECT_EQ(hear(kFirst), Verdict::kAccept); }

  Verdict hear(FoundingId stamp, MessageType type = MessageType::kSubmitAck,
               std::uint64_t epoch = kOwnEpoch) {
    const dataplane::FrameHeader header{.sequence = raw(stamp)};
    Reply reply{};
    reply.value.epoch = epoch;
    Received in;
    in.frame.header = &header;
    in.frame.message = std::as_bytes(std::span{&reply, 1});
    in.type = type;
    return watch_.judge(in, now_);
  }

  FoundingWatch watch_{kOwnEpoch};
  Nanos now_ = kSecond;
};

TEST_F(FoundingWatchTest, FramesWithoutAnIdentityPass) {
  EXPECT_EQ(hear(FoundingId{17}), Verdict::kAccept);
  EXPECT_EQ(hear(kSecondFounding), Verdict::kDrop);
}

TEST_F(FoundingWatchTest, AReplyToThisClientReplacesItsFoundingAtOnce) {
  EXPECT_EQ(hear(kSecondFounding, MessageType::kReply, kOwnEpoch + 1), Verdict::kDrop);
  EXPECT_EQ(hear(kSecondFounding, MessageType::kStaleReply), Verdict::kDrop);
  EXPECT_EQ(hear(kSecondFounding, MessageType::kReply), Verdict::kReplaced);
  watch_.follow_replacement();
  EXPECT_EQ(hear(kSecondFounding), Verdict::kAccept);
  EXPECT_EQ(hear(kFirst), Verdict::kDrop);
}

TEST_F(FoundingWatchTest, AnotherFoundingCountsOnceItAloneHasBeenHeardForAWhile) {
  EXPECT_EQ(hear(kSecondFounding), Verdict::kDrop);
  now_ += FoundingWatch::kPatience - 1;
  EXPECT_EQ(hear(kSecondFounding), Verdict::kDrop);
  ++now_;
  EXPECT_EQ(hear(kSecondFounding), Verdict::kReplaced);
}

TEST_F(FoundingWatchTest, AStrayServerBesideTheClusterIsNeverFollowed) {
  for (int i = 0; i < 10; ++i, now_ += FoundingWatch::kPatience) {
    EXPECT_EQ(hear(kSecondFounding), Verdict::kDrop);
    EXPECT_EQ(hear(kFirst), Verdict::kAccept);
  }
}

TEST_F(FoundingWatchTest, AnIdleClientGivesItsOwnFoundingTimeToAnswer) {
  EXPECT_EQ(hear(kSecondFounding), Verdict::kDrop);
  now_ += FoundingWatch::kPauseMax + 1;
  EXPECT_EQ(hear(kSecondFounding), Verdict::kDrop);
}

}  // namespace
}  // namespace annulus::consensus
