// The rules by which a node finds out whether it shares the acceptors' history (protocol.md T23).
#include "consensus/verification/history_check.h"

#include <gtest/gtest.h>

#include "tests/support/frames.h"

namespace annulus::consensus {
namespace {

using support::acceptor_id;

using Refusal = HistoryCheck::Refusal;
using Role = HistoryCheck::Role;

/// Appends the values of one branch of the order. All branches agree before instance 5.
void extend(OrderHistory& history, std::uint64_t below, std::uint64_t branch = 0) {
  while (history.below() < Instance{below}) {
    const std::uint64_t instance = raw(history.below());
    history.append({{NodeId{7}, instance < 5 ? 0 : branch, instance}, instance, kAllPartitions, 8});
  }
}

OrderMark mark_of(std::uint64_t below, std::uint64_t branch = 0) {
  OrderHistory history;
  extend(history, below, branch);
  return history.mark();
}

TEST(OrderHistoryTest, HashIsPartOfTheStoredFormats) {
  EXPECT_EQ(raw(mark_of(1).hash), 0x1'00000000U);
  EXPECT_EQ(raw(mark_of(10).hash), 0x1'86711e75U);
}

TEST(OrderHistoryTest, ForkStaysVisibleAfterEqualValues) {
  OrderHistory forked;
  extend(forked, 6, 1);
  extend(forked, 9'000);
  EXPECT_NE(forked.mark(), mark_of(9'000));
  EXPECT_EQ(forked.at(Instance{9'000 - OrderHistory::kKept}), std::nullopt);
  EXPECT_EQ(forked.at(Instance{9'001}), std::nullopt);
}

TEST(OrderHistoryTest, ResumesAtAStoredMarkThatLiesAhead) {
  OrderHistory history;
  history.restart(Instance{20});
  history.resume(mark_of(30));
  extend(history, 29);
  EXPECT_EQ(history.mark(), mark_of(30));
  EXPECT_EQ(history.at(Instance{29}), std::nullopt);
  extend(history, 40);
  EXPECT_EQ(history.mark(), mark_of(40));
  EXPECT_EQ(history.at(Instance{25}), mark_of(25).hash);
}

class HistoryCheckTest : public testing::Test {
 protected:
  /// The node has stored everything before instance 10.
  void start(Role role, OrderMark stored = mark_of(10)) {
    history_.restart(Instance{10});
    history_.resume(stored);
    check_.emplace(configuration_, history_, role);
    check_->start();
    pass(0);
  }
  void pass(Nanos time) {
    now_ += time;
    check_->tick(kNoNode, {}, now_, effects_);
    effects_.clear();
  }
  static HistoryAnswer holding(const OrderMark& mark, std::uint64_t asked_below = 10) {
    return {asked_below,
            raw(mark.below),
            raw(mark.hash),
            raw(mark.below),
            1,
            0,
            static_cast<std::uint8_t>(AnchorVerdict::kFits)};
  }
  void answer(std::uint32_t acceptor, const HistoryAnswer& answer) {
    check_->on_answer(frames_.frame(acceptor_id(acceptor), MessageType::kHistoryAnswer, answer),
                      now_);
  }
  bool ignores(std::uint32_t acceptor) {
    return check_->conflicts(
        frames_.frame(acceptor_id(acceptor), MessageType::kTrimmed, Trimmed{1ULL}));
  }

  support::Frames frames_;
  Configuration configuration_ = support::configuration(3);
  OrderHistory history_;
  std::optional<HistoryCheck> check_;
  Effects effects_;
  Nanos now_ = 10 * kSecond;
};

TEST_F(HistoryCheckTest, ReplicaIsConfirmedByAMajorityOnceItHasCaughtUp) {
  start(Role::kReplica);
  EXPECT_FALSE(check_->plausible());
  answer(0, holding(mark_of(10)));
  answer(1, holding(mark_of(20)));
  answer(1, holding(mark_of(90)));
  EXPECT_TRUE(check_->plausible());
  EXPECT_FALSE(check_->may_copy_state());
  EXPECT_FALSE(check_->confirmed());
  extend(history_, 25);
  pass(0);
  EXPECT_TRUE(check_->confirmed());
}

TEST_F(HistoryCheckTest, NodeAheadOfAMajorityIsRefused) {
  start(Role::kReplica);
  answer(0, holding(mark_of(9)));
  answer(0, holding(mark_of(9)));
  EXPECT_EQ(check_->refusal(), Refusal::kNone);
  answer(2, holding(mark_of(4)));
  EXPECT_EQ(check_->refusal(), Refusal::kAhead);
}

TEST_F(HistoryCheckTest, AcceptorThatMayHaveLostVotesProvesNothing) {
  start(Role::kReplica);
  HistoryAnswer damaged = holding(mark_of(9));
  damaged.complete = 0;
  answer(0, damaged);
  answer(1, holding(mark_of(9)));
  EXPECT_EQ(check_->refusal(), Refusal::kNone);
}

TEST_F(HistoryCheckTest, AcceptorsThatLagInTurnAreNoMajority) {
  start(Role::kReplica);
  answer(0, holding(mark_of(9)));
  extend(history_, 20);
  pass(HistoryCheck::kAskEvery);
  answer(0, holding(mark_of(9)));  // a late answer to the first question
  answer(1, holding(mark_of(15), 20));
  EXPECT_EQ(check_->refusal(), Refusal::kNone);
}

TEST_F(HistoryCheckTest, NodeOnAnotherBranchIsRefused) {
  start(Role::kReplica);
  answer(0, holding(mark_of(20, 1)));
  answer(1, holding(mark_of(20, 1)));
  extend(history_, 20, 1);
  pass(0);
  EXPECT_EQ(check_->refusal(), Refusal::kForked);
  EXPECT_FALSE(check_->may_copy_state());
}

TEST_F(HistoryCheckTest, SingleAcceptorOnAnotherBranchIsIgnoredUntilItIsGone) {
  start(Role::kReplica);
  answer(0, holding(mark_of(10, 1)));
  answer(1, holding(mark_of(10)));
  answer(2, holding(mark_of(10)));
  EXPECT_TRUE(check_->confirmed());
  EXPECT_TRUE(ignores(0));
  EXPECT_FALSE(ignores(1));
  pass(HistoryCheck::kForgetAfter);
  EXPECT_FALSE(ignores(0));
}

TEST_F(HistoryCheckTest, ReplicaMayFreeFullLogsBeforeAnythingNewIsDecided) {
  start(Role::kReplica);
  HistoryAnswer undecided = holding(mark_of(7));
  undecided.accepted_below = 10;
  answer(0, undecided);
  answer(1, undecided);
  EXPECT_TRUE(check_->may_copy_state());
  EXPECT_FALSE(check_->confirmed());
}

TEST_F(HistoryCheckTest, StartingAcceptorVouchesForNoReplica) {
  start(Role::kReplica);
  HistoryAnswer starting = holding(mark_of(10));
  starting.starting = 1;
  answer(0, starting);
  EXPECT_FALSE(check_->plausible());
}

TEST_F(HistoryCheckTest, ReplicaWithoutAHashTakesTheMajoritys) {
  start(Role::kReplica, {Instance{10}, kNoOrderHash});
  answer(0, holding(mark_of(10)));
  EXPECT_NE(history_.mark(), mark_of(10));
  answer(1, holding(mark_of(10)));
  EXPECT_TRUE(check_->confirmed());
  EXPECT_EQ(history_.mark(), mark_of(10));
}

TEST_F(HistoryCheckTest, AcceptorsSettleOnTheOldestOrigin) {
  start(Role::kAcceptor, {});
  const OrderMark young = history_.mark();
  answer(0, holding(mark_of(10)));
  answer(1, holding(young));
  EXPECT_EQ(history_.mark(), mark_of(10));
}

TEST_F(HistoryCheckTest, AcceptorAheadOfAnotherWaitsForTheRestForALimitedTime) {
  start(Role::kAcceptor);
  answer(0, holding(mark_of(9)));
  pass(HistoryCheck::kAcceptorWaits - 1);
  EXPECT_FALSE(check_->confirmed());
  pass(HistoryCheck::kAskWhileStarting);
  EXPECT_TRUE(check_->confirmed());
}

TEST_F(HistoryCheckTest, AcceptorWaitsForAMajorityWhoseAnchorsFitUnlessTheMembersChange) {
  start(Role::kAcceptor);
  HistoryAnswer forked = holding(mark_of(20, 1));
  forked.verdict = static_cast<std::uint8_t>(AnchorVerdict::kDiffers);
  answer(0, forked);
  pass(HistoryCheck::kAcceptorWaits);
  EXPECT_FALSE(check_->confirmed());
  EXPECT_TRUE(ignores(0));
  pass(HistoryCheck::kForgetAfter);
  EXPECT_FALSE(check_->confirmed());
  check_->on_other_members();
  pass(HistoryCheck::kAskWhileStarting);
  EXPECT_TRUE(check_->confirmed());
}

TEST_F(HistoryCheckTest, ContradictingValueRefusesOnlyIfAMajoritySendsOne) {
  start(Role::kReplica);
  for (const std::uint32_t acceptor : {0U, 0U, 1U}) {
    EXPECT_EQ(check_->refusal(), Refusal::kNone);
    check_->on_other_value(
        frames_.frame(acceptor_id(acceptor), MessageType::kTrimmed, Trimmed{1ULL}), now_);
  }
  EXPECT_EQ(check_->refusal(), Refusal::kForked);
}

}  // namespace
}  // namespace annulus::consensus
