#include "consensus/acceptor/lease_grant.h"

#include <gtest/gtest.h>

#include "consensus/wire/lease_messages.h"
#include "tests/support/frames.h"
#include "tests/support/set_clock.h"

namespace annulus::consensus {
namespace {

using support::ballot;

class LeaseGrantTest : public testing::Test {
 protected:
  support::SetClock clock_;
  LeaseGrant grant_{clock_};
};

TEST_F(LeaseGrantTest, AGrantDefersHigherBallotsForTheLengthOfTheLease) {
  EXPECT_FALSE(grant_.defers(ballot(3)));
  ASSERT_TRUE(grant_.grant(ballot(2), ballot(1)));
  EXPECT_EQ(grant_.take_change(), kLeaseUs * kMicrosecond);
  EXPECT_EQ(grant_.take_change(), std::nullopt);
  clock_.now_us += kLeaseUs - 1;
  EXPECT_FALSE(grant_.defers(ballot(2)));
  EXPECT_TRUE(grant_.defers(ballot(3)));
  ++clock_.now_us;
  EXPECT_FALSE(grant_.defers(ballot(3)));
}

TEST_F(LeaseGrantTest, ABallotBelowThePromiseOrAnEarlierGrantGetsNone) {
  EXPECT_FALSE(grant_.grant(ballot(1), ballot(2)));
  ASSERT_TRUE(grant_.grant(ballot(4), ballot(2)));
  EXPECT_FALSE(grant_.grant(ballot(3), ballot(2)));
  grant_.release(ballot(3));
  EXPECT_TRUE(grant_.defers(ballot(5)));
}

TEST_F(LeaseGrantTest, AWaitingCandidateStopsTheRenewalsUntilItGivesUp) {
  ASSERT_TRUE(grant_.grant(ballot(1), ballot(1)));
  ASSERT_TRUE(grant_.defers(ballot(2)));
  clock_.now_us += kLeaseUs - 1;
  EXPECT_FALSE(grant_.grant(ballot(1), ballot(1)));
  ++clock_.now_us;
  EXPECT_TRUE(grant_.grant(ballot(1), ballot(1)));
}

TEST_F(LeaseGrantTest, TheWinnerOfAnElectionGetsAndRenewsItsLeaseAtOnce) {
  ASSERT_TRUE(grant_.grant(ballot(1), ballot(1)));
  ASSERT_TRUE(grant_.defers(ballot(2)));
  EXPECT_TRUE(grant_.grant(ballot(2), ballot(1)));
  EXPECT_TRUE(grant_.grant(ballot(2), ballot(1)));
}

TEST_F(LeaseGrantTest, AReleaseFreesTheAcceptorAndALateRequestDoesNotBindItAgain) {
  ASSERT_TRUE(grant_.grant(ballot(1), ballot(1)));
  grant_.take_change();
  grant_.release(ballot(1));
  EXPECT_EQ(grant_.take_change(), 0);
  EXPECT_FALSE(grant_.grant(ballot(1), ballot(1)));
  EXPECT_FALSE(grant_.defers(ballot(2)));
}

TEST_F(LeaseGrantTest, AStartBindsTheAcceptorWhoeverReleasesIt) {
  grant_.assume_granted();
  EXPECT_EQ(grant_.take_change(), kLeaseUs * kMicrosecond);
  ASSERT_TRUE(grant_.grant(ballot(1), ballot(1)));
  grant_.release(ballot(1));
  clock_.now_us += kLeaseUs - 1;
  EXPECT_EQ(grant_.take_change(), kMicrosecond);
  EXPECT_TRUE(grant_.defers(ballot(2)));
  ++clock_.now_us;
  EXPECT_FALSE(grant_.defers(ballot(2)));
}

}  // namespace
}  // namespace annulus::consensus
