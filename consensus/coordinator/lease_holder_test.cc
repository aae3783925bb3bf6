#include "consensus/coordinator/lease_holder.h"

#include <gtest/gtest.h>

#include "consensus/learner/lease_check.h"
#include "consensus/wire/group_feed.h"
#include "consensus/wire/lease_messages.h"
#include "tests/support/frames.h"
#include "tests/support/set_clock.h"

namespace annulus::consensus {
namespace {

using namespace support;

/// Acceptor 0 of five coordinates.
class LeaseHolderTest : public testing::Test {
 protected:
  /// Returns the requests of the turn after `time`.
  std::vector<LeaseAsk> pass(Nanos time) {
    clock_.now_us += time / kMicrosecond;
    holder_.tick(ballot_, 0, clock_.now_us * kMicrosecond, effects_);
    std::vector<LeaseAsk> asks;
    for (Outgoing* out : sent(effects_, MessageType::kLeaseAsk)) {
      asks.push_back(message<LeaseAsk>(frames_.carry(acceptor_id(0), *out).frame));
    }
    effects_.clear();
    return asks;
  }
  LeaseAsk renew() {
    feed_.index_board().wish_lease();
    return pass(LeaseHolder::kRenewEvery).at(3);
  }
  void grant(std::uint32_t acceptor, const LeaseAsk& ask) {
    holder_.on_answer(frames_.frame(acceptor_id(acceptor), MessageType::kLeaseAnswer,
                                    LeaseAnswer{ask.ballot, ask.asked_at_us}));
  }
  static std::int64_t end_of(const LeaseAsk& ask) {
    return static_cast<std::int64_t>(ask.asked_at_us.get()) + kLeaseUsableUs;
  }

  Frames frames_;
  Configuration configuration_ = configuration(5);
  SetClock clock_;
  LeaseGrant own_{clock_};
  GroupFeed feed_;
  std::array<GroupFeed*, 1> feeds_{&feed_};
  LeaseHolder holder_{configuration_, clock_, own_, feeds_};
  Ballot ballot_ = ballot(1);
  Effects effects_;
};

TEST_F(LeaseHolderTest, TheLeaseCountsFromTheRequestThatAQuorumHasGranted) {
  const LeaseAsk first = renew();
  const LeaseAsk second = renew();
  grant(1, second);
  grant(1, first);
  grant(9, second);
  EXPECT_EQ(holder_.ends_us(ballot_), 0);
  grant(2, first);
  EXPECT_EQ(holder_.ends_us(ballot_), end_of(first));
  grant(3, second);
  EXPECT_EQ(holder_.ends_us(ballot_), end_of(second));
  EXPECT_EQ(holder_.ends_us(ballot(2)), 0);
  EXPECT_TRUE(own_.defers(ballot(2)));
}

TEST_F(LeaseHolderTest, ItsOwnVoteCountsOnlyIfItsAcceptorIsBound) {
  renew();
  ASSERT_TRUE(own_.defers(ballot(2)));
  const LeaseAsk refused = renew();
  grant(1, refused);
  grant(2, refused);
  EXPECT_LT(holder_.ends_us(ballot_), end_of(refused));
}

TEST_F(LeaseHolderTest, ItIsRenewedOnlyWhileThereAreReads) {
  EXPECT_TRUE(pass(kSecond).empty());
  EXPECT_EQ(holder_.deadline(), kNever);
  renew();
  EXPECT_EQ(holder_.deadline(), clock_.now_us * kMicrosecond + LeaseHolder::kRenewEvery);
  EXPECT_TRUE(pass(LeaseHolder::kRenewEvery / 2).empty());
  EXPECT_EQ(pass(LeaseHolder::kKeptFor / 2).size(), 4U);
  EXPECT_TRUE(pass(LeaseHolder::kKeptFor / 2).empty());
  EXPECT_EQ(holder_.deadline(), kNever);
}

TEST_F(LeaseHolderTest, AReleasedLeaseNeverComesBackAtItsBallot) {
  const LeaseAsk ask = renew();
  grant(1, ask);
  grant(2, ask);
  ballot_ = kNoBallot;
  EXPECT_EQ(pass(0).at(3).releases, 1);
  EXPECT_EQ(holder_.ends_us(ballot(1)), 0);
  EXPECT_FALSE(own_.defers(ballot(2)));
  ballot_ = ballot(1);
  grant(3, ask);
  feed_.index_board().wish_lease();
  EXPECT_TRUE(pass(LeaseHolder::kRenewEvery).empty());
  EXPECT_EQ(holder_.ends_us(ballot(1)), 0);
}

TEST_F(LeaseHolderTest, ANewBallotInheritsNoGrant) {
  const LeaseAsk old = renew();
  grant(1, old);
  grant(2, old);
  ballot_ = ballot(2);
  EXPECT_EQ(pass(0).at(3).releases, 1);
  const LeaseAsk ask = renew();
  grant(3, old);
  grant(4, ask);
  EXPECT_EQ(holder_.ends_us(ballot_), 0);
}

TEST_F(LeaseHolderTest, AReplicaUsesTheIndexUntilTheLeaseEndsByThePresentTime) {
  IndexBoard& board = feed_.index_board();
  LeaseCheck check(board, clock_);
  EXPECT_EQ(check.index(1), kNoIndex);
  EXPECT_TRUE(board.take_lease_wish());
  board.publish({acceptor_id(0), 1, at(9), ballot_, at(7), clock_.now_us + 1});
  EXPECT_EQ(check.index(1), at(7));
  EXPECT_EQ(check.index(2), kNoIndex);
  ++clock_.now_us;
  EXPECT_EQ(check.index(1), kNoIndex);
}

TEST_F(LeaseHolderTest, AGrantForATimeThatHasNotComeIsIgnored) {
  LeaseAsk ask = renew();
  ask.asked_at_us = ask.asked_at_us.get() + 1;
  for (const std::uint32_t acceptor : {1, 2, 3}) grant(acceptor, ask);
  EXPECT_EQ(holder_.ends_us(ballot_), 0);
}

TEST_F(LeaseHolderTest, ASlowHolderStopsBeforeAFastAcceptorIsFree) {
  constexpr std::int64_t kDriftPercent = 11;
  EXPECT_LE(kLeaseUsableUs * (100 + kDriftPercent), kLeaseUs * (100 - kDriftPercent));
}

TEST_F(LeaseHolderTest, ItIsRenewingOnlyWithAQuorumAndRecentReads) {
  const auto is_renewing = [this] { return holder_.is_renewing(clock_.now_us * kMicrosecond); };
  const LeaseAsk ask = renew();
  EXPECT_FALSE(is_renewing());
  grant(1, ask);
  grant(2, ask);
  EXPECT_TRUE(is_renewing());
  pass(LeaseHolder::kKeptFor);
  EXPECT_FALSE(is_renewing());
  renew();
  EXPECT_FALSE(is_renewing());
}

}  // namespace
}  // namespace annulus::consensus
