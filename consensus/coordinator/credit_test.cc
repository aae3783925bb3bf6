// How far a replica lets a coordinator's proposals go: credit.h.
#include <gtest/gtest.h>

#include "tests/support/trailing_learner_fixture.h"

namespace annulus::consensus {
namespace {

using namespace support;

class CreditTest : public TrailingLearnerTest {
 protected:
  static constexpr std::uint64_t kAgain = kLearnerEpoch + 1;

  /// As clients do that repeat what was not taken.
  void push(int values) {
    for (int i = 0; i < values; ++i) {
      sequence_ = next() - 1;
      feed(1);
    }
  }
  Instance trimmed() const { return acceptor_->window().trimmed_below(); }
  std::uint64_t gone() { return count(CoordinatorCounter::kLearnersGone); }
};

TEST_F(CreditTest, SlowsProposalsWhileItMovesWithOrWithoutItsState) {
  begin();
  for (std::uint64_t step = 1; step <= 2'000; ++step) {
    report(1, at(kFirst + step), step > 1'500);
    feed(step == 1 ? 30 : 1);
    pass(kMillisecond);
    ASSERT_EQ(next(), kFirst + step + 16);
  }
}

TEST_F(CreditTest, DoesNotStandStillWhileItHasNothingToDeliver) {
  be_usual();
  pass(100 * kMillisecond);
  const std::uint64_t before = next();
  for (int i = 0; i < 20; ++i) feed(1);
  turn();
  EXPECT_EQ(next(), before + 16);
  EXPECT_EQ(count(CoordinatorCounter::kLearnersLeft), 0u);
  pass(3 * kMillisecond);
  EXPECT_EQ(count(CoordinatorCounter::kLearnersLeft), 1u);
}

TEST_F(CreditTest, AWaitForOneThatHasRecoveredIsNoWaitForARecovery) {
  be_usual();
  report(1, at(next()), true, kAgain);
  for (int i = 0; i < 20; ++i) feed(1);
  pass(3 * kMillisecond);
  EXPECT_EQ(count(CoordinatorCounter::kLearnersLeft), 1u);
  EXPECT_EQ(count(CoordinatorCounter::kRecoveryAwaited), 0u);
}

// As much as there is to do: it would stay a log behind for ever.
TEST_F(CreditTest, ComesNearOnceItMovesAtTheCostOfATenth) {
  fall_behind();
  std::uint64_t delivered = kFirst;
  std::uint64_t steps = 0;
  const std::uint64_t before = next();
  for (; count(CoordinatorCounter::kLearnersBack) < 3 && steps < 20 * kRetain; ++steps) {
    report(1, at(++delivered));
    if (sequence_ < next() + 4) feed(2);  // there is always more
    pass(kMillisecond);
    ASSERT_LE(next(), delivered + kRetain);
  }
  EXPECT_EQ(count(CoordinatorCounter::kLearnersAwaited), 1u);
  EXPECT_EQ(count(CoordinatorCounter::kLearnersBack), 3u);
  EXPECT_LE(next(), delivered + 16);
  EXPECT_GE(next() - before, steps * 9 / 10 - 10);
  EXPECT_LE(steps, 11 * kRetain);
}

TEST_F(CreditTest, HoldsNobodyUpIfItStopsAgainOnItsWay) {
  begin();
  feed(16);
  alive();
  pass(25 * kMillisecond);
  while (next() < kFirst + kRetain / 2) feed(1);
  for (std::uint64_t i = 1; i <= 40; ++i) {
    report(1, at(kFirst + i));
    feed(2);
    pass(kMillisecond);
  }
  const std::uint64_t before = next();
  EXPECT_LE(before, kFirst + 40 + kRetain / 2 + 8);
  feed(20);
  EXPECT_LE(next(), before + 2);
  report(1, at(kFirst + 40));  // it lives, and stands still
  pass(25 * kMillisecond);
  feed(100);
  EXPECT_GE(next(), before + 100);
}

TEST_F(CreditTest, IsWaitedForBeforeTheAcceptorsHaveNoRoomForWhatItLacks) {
  retain_bytes_ = 2 * 100 * 50;  // of values of 100 bytes
  begin();
  for (int i = 0; i < 200; ++i) {
    feed(1);
    alive();
    if (count(CoordinatorCounter::kLearnersLeft) == 0 && i > 20) pass(25 * kMillisecond);
  }
  EXPECT_EQ(count(CoordinatorCounter::kLearnersLeft), 1u);
  EXPECT_GE(next(), kFirst + 50);
  EXPECT_LE(next(), kFirst + 52);
}

// A replica cut off may be the last that has its state, while acceptors come and go.
TEST_F(CreditTest, IsOutrunNeitherByCommandsNorByChangesOfMembers) {
  fall_behind();
  for (std::uint32_t i = 0; i < kReplacements; ++i) {
    ASSERT_TRUE(replace_acceptor()) << i;
    feed(1);
  }
  EXPECT_EQ(next(), kFirst + kRetain + kReplacements);
  EXPECT_FALSE(replace_acceptor());
  EXPECT_LE(acceptor_->window().trimmed_below(), at(kFirst));
  pass(kMillisecond);
  report(1, at(kFirst + 1));
  turn();
  EXPECT_EQ(next(), kFirst + kRetain + kReplacements + 1);
}

// They were let then, and nothing is forgotten for them; but what is new waits.
TEST_F(CreditTest, HoldsUpNothingThatIsProposedAgainAndAllThatFollows) {
  retain_bytes_ = 2 * 32 * 100;  // of values of 100 bytes: 32 undecided, and as many more
  CoordinatorOptions options;
  options.window = 32;
  start(3, options);
  coordinator_->start(now_, effects_);
  promise(1, give_decided(65));
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    report(i, at(1));
  }
  ASSERT_EQ(acceptor_->window().kept_until(at(1)), at(1));
  submit(1, 100);
  for (const std::uint64_t end : {33, 64, 65}) {  // the last one with room for commands after it
    turn();
    EXPECT_EQ(next(), end);
    vote_for(raw(coordinator_->term().decided_below), end == 33 ? 31 : end - 1);
    effects_.clear();
  }
  EXPECT_EQ(acceptor_->window().trimmed_below(), at(1));  // which both learners need
}

TEST_F(CreditTest, IsLeftBehindWithoutAPauseIfItHasLongStopped) {
  be_usual();
  const std::uint64_t below = next() + kRetain;
  while (next() < below) {  // it leaves the set on the way
    const std::uint64_t before = next();
    feed(1);
    pass(next() == before ? kMillisecond : 20 * kMicrosecond);
  }
  pass(kMillisecond);
  submit(frames_.content(++sequence_));
  turn();
  turn();  // nobody has said anything since it blocks
  EXPECT_EQ(next(), below + 1);
  EXPECT_EQ(gone(), 1u);
}

TEST_F(CreditTest, HasStoppedWhenSilentWhileTheCoordinatorListens) {
  fall_behind();
  alive();
  now_ += 200 * kMillisecond;  // not polled
  pass(15 * kMillisecond);
  other_reports();
  EXPECT_EQ(gone(), 0u);
  pass(5 * kMillisecond);
  other_reports();
  EXPECT_EQ(gone(), 1u);
}

TEST_F(CreditTest, HasStoppedWhenItReportsOnePlaceForASecond) {
  fall_behind();
  for (int i = 0; i < 110; ++i) {
    ASSERT_TRUE(i > 90 || gone() == 0);
    alive();
    pass_with_the_other(1);
  }
  EXPECT_EQ(gone(), 1u);
}

TEST_F(CreditTest, CountsUntilAnotherSaysItselfAndNowThatItHoldsTheState) {
  fall_behind();
  pass(100 * kMillisecond);  // the other may have died since its word
  coordinator_->flow().on_credit(0, kLearnerEpoch, at(next() + 1), now_);
  pass(kMillisecond);
  for (int i = 0; i < 300; ++i) {
    report(0, at(next()), false, kAgain);  // it follows the order while it fetches
    report(0, at(next()));                 // late, of its earlier start
    pass(10 * kMillisecond);
  }
  EXPECT_EQ(next(), kFirst + kRetain);
  report(0, at(next()), true, kAgain);
  turn();
  EXPECT_GT(next(), kFirst + kRetain);
}

TEST_F(CreditTest, IsLeftBehindIfItLacksItsStateThoughNobodyHasOne) {
  be_usual();
  others_hold_ = false;
  report(1, at(next()), false);
  exhaust_log();
  pass(20 * kMillisecond);
  EXPECT_EQ(gone(), 1u);
}

TEST_F(CreditTest, IsLeftBehindLateIfNobodyCouldGiveItItsState) {
  be_usual();
  configuration_.learners[0].partitions = PartitionMask{3};
  configuration_.learners[1].partitions = PartitionMask{2};  // which nobody else could give it
  exhaust_log();
  pass_with_the_other(60);
  EXPECT_EQ(gone(), 0u);
  pass_with_the_other(60);
  EXPECT_EQ(gone(), 1u);
}

TEST_F(CreditTest, IsWaitedForIfItAloneExecutesAPartition) {
  be_usual();
  configuration_.learners[0].partitions = PartitionMask{1};
  configuration_.learners[1].partitions = PartitionMask{3};
  exhaust_log();
  pass_with_the_other(300);
  EXPECT_EQ(gone(), 0u);
}

TEST_F(CreditTest, IsWaitedForThoughThisCoordinatorNeverHeardOfIt) {
  start(3);
  elect();  // of an acceptor that has only just got its place
  others_hold_ = false;
  report(0, at(1), false);
  for (std::uint64_t i = 0; i < 2 * kRetain; ++i) feed(1);
  EXPECT_EQ(next(), 1 + kRetain);
  for (int i = 0; i < 300; ++i) {
    report(0, at(next()), false);
    pass(10 * kMillisecond);
  }
  EXPECT_EQ(gone(), 0u);
  pass_with_the_other(3);  // which has the state by now
  EXPECT_EQ(gone(), 1u);
}

// What is known of it may be old: it has not lost what acceptors have kept for it.
TEST_F(CreditTest, IsWaitedForThoughItWasLastHeardOfLongAgo) {
  start(3);
  give_decided(2'000);
  acceptor_->votes().on_learner_status(0, kLearnerEpoch, at(2'000), now_);
  acceptor_->votes().on_learner_status(1, kLearnerEpoch, at(1), now_);
  coordinator_->start(now_, effects_);
  promise(1, {}, at(2'000));
  ASSERT_TRUE(coordinator_->term().active());
  report(0, at(2'000));
  submit(1, 30);
  turn();
  EXPECT_EQ(next(), 2'000u);
  EXPECT_EQ(acceptor_->window().trimmed_below(), at(2'000 - 1'024));
}

// What its acceptor heard of a learner that has been silent since counts when it takes over.
TEST_F(CreditTest, CountsAsItsAcceptorKnewItWhenATermBegins) {
  start(3);
  give_decided(1'100);  // its memory is full, as usual
  acceptor_->votes().on_learner_status(0, kLearnerEpoch, at(1'100), now_);
  acceptor_->votes().on_learner_status(1, kLearnerEpoch, at(1'090), now_);
  coordinator_->start(now_, effects_);
  promise(1, {}, at(1'100));
  ASSERT_TRUE(coordinator_->term().active());
  submit(1, 1);
  pass(kMillisecond);
  EXPECT_EQ(next(), 1'101u);
}

TEST_F(CreditTest, IsNotWaitedForIfItSaysThatItLacksItsStateWhenATermBegins) {
  start(3);
  give_decided(2'000);
  coordinator_->start(now_, effects_);
  promise(1, {}, at(2'000));
  ASSERT_TRUE(coordinator_->term().active());
  report(0, at(2'000));
  submit(1, 1);
  for (int i = 0; i < 4; ++i) {
    report(1, at(1), false);
    pass(5 * kMillisecond);
  }
  EXPECT_EQ(next(), 2'001u);
}

// It executes everything again from the first instance, and may be the last that can.
TEST_F(CreditTest, IsWaitedForWhereItIsNotWhereItWas) {
  start(3);
  elect();
  report(0, at(1));
  report(1, at(1));
  for (int i = 0; i < 500; ++i) {
    push(1);
    report(1, at(next()));
  }
  others_report_ = false;  // the other one dies
  constexpr std::uint64_t kPlace = 20;
  for (int i = 0; i < 3'000; ++i) {
    push(1);
    report(1, at(kPlace), true, kAgain);
    coordinator_->flow().on_credit(1, kLearnerEpoch, at(500),
                                   now_);  // by an acceptor that does not know
    pass(kMillisecond);
  }
  EXPECT_EQ(next(), kPlace + kRetain);
}

TEST_F(CreditTest, IsNotWaitedForIfItStartsAgainBehindWhatIsKept) {
  be_usual();
  for (int i = 0; i < 100; ++i) {
    const std::uint64_t before = next();
    push(1);
    report(1, at(1), true, kAgain);  // it has not noticed yet
    EXPECT_EQ(next(), before + 1);
  }
}

// It had the state then, and acceptors still have what the other one needs.
TEST_F(CreditTest, CountsAgainIfTheHolderStartsAgain) {
  be_usual();
  const std::uint64_t has = next();
  exhaust_log();
  pass(20 * kMillisecond);
  other_reports();
  ASSERT_EQ(gone(), 1u);
  push(5);
  others_report_ = false;
  report(0, at(next()), false, kAgain);
  ASSERT_LE(trimmed(), at(has));
  for (int i = 0; i < 2'000; ++i) {
    push(1);
    report(0, at(next()), false, kAgain);
  }
  EXPECT_LE(trimmed(), at(has));
}

// It comes back with its state, and the one it was given up for dies.
TEST_F(CreditTest, CountsAgainIfItMovesWithinWhatIsKept) {
  be_usual();
  const std::uint64_t has = next();
  exhaust_log();
  pass(20 * kMillisecond);
  other_reports();
  ASSERT_EQ(gone(), 1u);
  push(5);
  others_report_ = false;
  ASSERT_LE(trimmed(), at(has));
  for (int i = 0; i < 4'000; ++i) {
    if (i % 10 == 0) report(1, at(has + 1));
    push(1);
    pass(100 * kMicrosecond);
  }
  EXPECT_LE(trimmed(), at(has + 1));
}

TEST_F(CreditTest, IsTakenOutOnlyOnAWordOfThisTermAndOfThisStart) {
  be_usual();
  const auto verdict = [&] { return coordinator_->intake().change(removal(1), now_); };
  coordinator_->resign();
  elect();
  EXPECT_EQ(verdict(), ChangeVerdict::kLastState);
  report(0, at(next()));
  coordinator_->flow().on_credit(0, kAgain, at(next()), now_);
  EXPECT_EQ(verdict(), ChangeVerdict::kLastState);
  report(0, at(1), true, kAgain + 1);  // behind what is kept
  EXPECT_EQ(verdict(), ChangeVerdict::kLastState);
  report(0, at(next()), false, kAgain + 1);
  EXPECT_EQ(verdict(), ChangeVerdict::kLastState);
  report(0, at(next()), true, kAgain + 1);
  EXPECT_EQ(verdict(), ChangeVerdict::kAllowed);
}

TEST_F(CreditTest, IsReplacedOnlyIfSomebodyCanGiveItsStateToTheNewOne) {
  be_usual();
  configuration_.learners[0].partitions = PartitionMask{3};
  configuration_.learners[1].partitions = PartitionMask{2};
  Change change = removal(1);
  change.verb = ChangeVerb::kReplace;
  change.comes = {kNoNode, {0x0a000099, 4'000}, 9};
  EXPECT_EQ(coordinator_->intake().change(change, now_), ChangeVerdict::kLastState);
  change.verb = ChangeVerb::kRemove;  // others execute its partitions
  EXPECT_EQ(coordinator_->intake().change(change, now_), ChangeVerdict::kAllowed);
}

// An acceptor that died asks to be replaced all the while, and another replica is dead as well.
TEST_F(CreditTest, IsTakenOutThoughAChangeWaitsForIt) {
  start(3);
  configuration_.learners.push_back({learner_id(2), endpoint_of(learner_id(2)), PartitionMask{4}});
  elect();
  report(0, at(1));
  configuration_.learners[0].partitions = PartitionMask{1};
  configuration_.learners[1].partitions = PartitionMask{4};  // of which nobody has ever heard
  for (std::uint64_t i = 0; i < 2 * kRetain; ++i) feed(1);
  for (std::uint32_t i = 0; i < kReplacements; ++i) ASSERT_TRUE(replace_acceptor());
  EXPECT_FALSE(replace_acceptor());
  for (int i = 0; i < 600; ++i) {
    report(0, at(next()));
    pass(5 * kMillisecond);
    effects_.clear();
  }
  EXPECT_EQ(gone(), 0u);
  Change change = removal(2);
  change.verb = ChangeVerb::kReplace;  // it could be done again and again
  change.comes = {kNoNode, {0x0a000099, 4'000}, 9};
  EXPECT_EQ(coordinator_->intake().change(change, now_), ChangeVerdict::kAllowed);
  turn();
  EXPECT_EQ(count(CoordinatorCounter::kMembersChanged), kReplacements);
  EXPECT_EQ(coordinator_->intake().change(removal(1), now_), ChangeVerdict::kAllowed);
  turn();
  EXPECT_EQ(count(CoordinatorCounter::kMembersChanged), kReplacements + 1);
}

}  // namespace
}  // namespace annulus::consensus
