// What the order and the log do for a replica that lags while others are current: credit.h and
// log_retention.h.
#include <gtest/gtest.h>

#include "tests/support/durable_coordinator_fixture.h"

namespace annulus::consensus {
namespace {

using namespace support;

/// The coordinator has a log, and three replicas have delivered everything.
class LaggingReplicaTest : public DurableCoordinatorTest {
 protected:
  static constexpr std::uint64_t kKept = 1'024 - InstanceWindow::kChangesKept;
  static constexpr std::uint64_t kMany = 3'000;

  void SetUp() override {
    start_durable(3);
    configuration_.learners = configuration(3, 3).learners;
    coordinator_->start(now_, effects_);
    written(1);
    promise(1, {});
    order(1, {});
    for (int i = 0; i < 2; ++i) order(1, {0, 1, 2});
  }
  std::uint64_t next() const { return raw(coordinator_->term().next); }
  auto may_lag() const { return coordinator_->flow().laggards(now_).learners_that_may_lag; }
  void tell(std::uint32_t replica, std::uint64_t below, bool is_losing = false) {
    report(replica, at(below));
    acceptor_->storage().retention().on_report(replica, at(below), false, now_, is_losing);
  }
  /// Offers values without letting time pass. Returns how many were ordered.
  std::uint64_t order(std::uint64_t values, std::initializer_list<std::uint32_t> following) {
    const std::uint64_t first = next();
    for (std::uint64_t i = 0; i < values; ++i) {
      const std::uint64_t instance = next();
      submit(instance, instance);
      turn();
      if (next() == instance) break;
      vote_for(instance, instance);
      written(instance + 1);
      for (const std::uint32_t replica : following) tell(replica, next());
      effects_.clear();
    }
    return next() - first;
  }
  /// The first two replicas have written checkpoints of everything.
  std::uint64_t trimmed_when_full(std::uint32_t percent) {
    now_ += 50 * kMillisecond;
    acceptor_->storage().retention().request_checkpoints(percent, now_, effects_);
    for (const std::uint32_t replica : {0, 1}) {
      acceptor_->storage().on_held(replica, kLearnerEpoch, at(next()), now_);
    }
    return raw(acceptor_->window().trimmed_below());
  }
};

TEST_F(LaggingReplicaTest, TheOrderDoesNotWaitForIt) {
  const std::uint64_t stopped_at = next();
  EXPECT_EQ(order(kMany, {0, 1}), kMany);
  tell(2, stopped_at + 1);
  EXPECT_EQ(order(kMany, {0, 1}), kMany);
  EXPECT_EQ(may_lag(), 0b100);
  EXPECT_EQ(coordinator_->flow().laggards(now_).learners_behind, 0b100);
}

TEST_F(LaggingReplicaTest, TwoReplicasAlwaysSetThePace) { EXPECT_EQ(order(kMany, {2}), kKept); }

TEST_F(LaggingReplicaTest, AReplicaWithoutItsStateIsNotCurrent) {
  report(1, at(next()), false);
  EXPECT_EQ(may_lag(), 0b010);
  EXPECT_EQ(order(kMany, {0}), kKept);
}

TEST_F(LaggingReplicaTest, ReplicasOfOtherPartitionsDoNotTakeItsPlace) {
  configuration_.learners[2].partitions = PartitionMask{1};
  tell(2, next());
  EXPECT_EQ(order(kMany, {0, 1}), kKept);
}

TEST_F(LaggingReplicaTest, ItsBacklogIsNotWaitedForWhenAnotherReplicaFails) {
  order(kMany, {0, 1});
  report(1, at(next()), false);
  EXPECT_EQ(may_lag(), 0);
  EXPECT_EQ(order(100, {0}), 100U);
}

TEST_F(LaggingReplicaTest, ItSetsThePaceAgainOnceItHasCaughtUp) {
  order(kMany, {0, 1});
  tell(2, next());
  EXPECT_EQ(may_lag(), 0b111);
  EXPECT_EQ(order(kMany, {0, 2}), kMany);
}

TEST_F(LaggingReplicaTest, AnAcceptorIsBehindWhileItPullsOldValues) {
  order(2 * PullWatch::kFar, {0, 1, 2});
  const auto behind_after_pull = [&](std::uint64_t instance) {
    Effects pulls;
    pulls.pull_value(configuration_.acceptors[0].endpoint, kNoBallot, at(instance), 1);
    coordinator_->flow().on_pull(frames_.carry(acceptor_id(2), pulls.frames()[0]), now_);
    return coordinator_->flow().laggards(now_).acceptors_behind;
  };
  EXPECT_EQ(behind_after_pull(next() - 10), 0);
  EXPECT_EQ(behind_after_pull(10), 0b100);
  now_ += PullWatch::kBehindFor;
  EXPECT_EQ(behind_after_pull(next() - 10), 0);
}

TEST_F(LaggingReplicaTest, TheLogIsKeptForItUntilItLosesWhileTheLogFills) {
  order(kMany, {0, 1});
  tell(2, 100);
  EXPECT_EQ(trimmed_when_full(95), 100U);
  tell(2, 200, true);
  EXPECT_EQ(trimmed_when_full(59), 200U);
  EXPECT_EQ(trimmed_when_full(60), next());
}

TEST_F(LaggingReplicaTest, TheLogIsKeptForALosingLoadIfOnlyOneOtherIsCurrent) {
  order(kMany, {0, 1});
  tell(1, 1'000);
  acceptor_->storage().retention().on_report(2, at(100), true, now_, true);
  EXPECT_EQ(trimmed_when_full(95), 100U);
}

TEST_F(LaggingReplicaTest, TheLogIsKeptForItWhileAnotherReplicaLagsToo) {
  order(kMany, {0, 1});
  tell(1, 1'000);
  tell(2, 100);
  EXPECT_EQ(trimmed_when_full(10), 100U);
}

TEST_F(LaggingReplicaTest, TheLogIsKeptForALosingReplicaIfOnlyOneOtherIsCurrent) {
  order(kMany, {0, 1});
  tell(1, 1'000);
  tell(2, 100, true);
  EXPECT_EQ(trimmed_when_full(95), 100U);
}

/// The third replica has other partitions, so the first two are a group by themselves.
class RecoveringReplicaTest : public LaggingReplicaTest {
 protected:
  void SetUp() override {
    LaggingReplicaTest::SetUp();
    configuration_.learners[2].partitions = PartitionMask{1};
  }
  void tell_recovering(std::uint32_t replica) {
    coordinator_->flow().on_learner_status(replica, {kLearnerEpoch, at(next()), true, true}, now_);
  }
  std::uint64_t waits() const {
    return coordinator_->counters()[CoordinatorCounter::kRecoveryAwaited].get();
  }
};

TEST_F(RecoveringReplicaTest, OneCurrentReplicaIsEnoughUntilTheOtherHasCaughtUp) {
  const std::uint64_t loaded_at = next();
  tell_recovering(1);
  EXPECT_EQ(order(kMany, {0, 2}), kMany);
  tell(1, loaded_at + 1);
  EXPECT_EQ(order(kMany, {0, 2}), kMany);
  tell(1, next());
  EXPECT_EQ(order(kMany, {0, 2}), kKept);
  now_ += kMillisecond;
  turn();
  EXPECT_EQ(waits(), 0U);
}

TEST_F(RecoveringReplicaTest, ARestartCountsAsARecoveryBeforeTheReplicaSaysSo) {
  coordinator_->flow().on_credit(1, kLearnerEpoch + 1, at(next()), now_);
  EXPECT_EQ(order(kMany, {0, 2}), kMany);
}

TEST_F(RecoveringReplicaTest, TheOrderWaitsIfBothRecover) {
  tell_recovering(0);
  tell_recovering(1);
  EXPECT_EQ(order(kMany, {2}), kKept);
  now_ += kMillisecond;
  turn();
  EXPECT_NE(waits(), 0U);
}

}  // namespace
}  // namespace annulus::consensus
