// What a coordinator does about logs that fill: whom it retires, and what it leaves room for.
#include <gtest/gtest.h>

#include "consensus/membership/membership.h"
#include "tests/support/durable_coordinator_fixture.h"

namespace annulus::consensus {
namespace {

using namespace support;

/// Two replicas, of which the second has written less of its state; two values are decided since.
class FullLogTest : public DurableCoordinatorTest {
 protected:
  void SetUp() override {
    start_durable(3);
    coordinator_->start(now_, effects_);
    written(1);
    promise(1, {});
    submit(1, 4);
    turn();
    vote_for(1, 4);
    written(5);
    ASSERT_EQ(coordinator_->term().decided_below, at(5));
    holds(0, 4);
    holds(1, 2);
    report(0, at(5));
    report(1, at(5));
    effects_.clear();
  }
  void holds(std::uint32_t replica, std::uint64_t below) {
    acceptor_->storage().on_held(replica, kLearnerEpoch, at(below), now_);
  }
  /// For so long the replicas named are heard, and the log is full to so many percent.
  void pass_with(std::uint32_t full, Nanos time, std::initializer_list<std::uint32_t> heard) {
    for (const Nanos end = now_ + time; now_ < end;) {
      now_ += 10 * kMillisecond;
      for (const std::uint32_t replica : heard) report(replica, at(5));
      coordinator_->flow().on_log({.space = kPlenty, .full = full}, now_);
      coordinator_->intake().retire_replica(now_);
      turn();
      if (effects_.room() < 2 * Effects::kPerStepMax) keep();
    }
    keep();
  }
  std::uint64_t retired() { return count(CoordinatorCounter::kReplicasRetired); }
};

TEST_F(FullLogTest, ReplicaThatIsGoneIsRetiredOnceTheLogIsHalfFull) {
  EXPECT_EQ(acceptor_->window().trimmed_below(), at(2));
  EXPECT_EQ(acceptor_->storage().retention().blocking_replica(), learner_id(1));
  pass_with(49, 2 * kSecond, {0});
  EXPECT_EQ(retired(), 0u) << "there is room for what it lacks";
  pass_with(50, 20 * kMillisecond, {0});
  ASSERT_EQ(retired(), 1u);
  const auto change = acceptor_->window().accepted(at(5));
  ASSERT_TRUE(change.value != nullptr && change.value->membership());
  const Configuration next = decode(change.bytes->bytes(), configuration_);
  EXPECT_EQ(next.learners[0].retired, Instance{});
  EXPECT_EQ(next.learners[1].retired, at(5));
}

TEST_F(FullLogTest, ReplicaThatLivesIsGivenTheTimeToWrite) {
  pass_with(60, 2 * kSecond, {0, 1});
  EXPECT_EQ(retired(), 0u);
  pass_with(60, 60 * kSecond, {0, 1});
  EXPECT_EQ(retired(), 1u) << "it seems that it cannot";
}

TEST_F(FullLogTest, CommandsLeaveRoomForWhatCoordinatorsMustPropose) {
  const std::uint64_t least =
      log_reserve(kValueBytesMax) + log_cost(frames_.content(5).value.bytes);
  submit(5, 5);
  for (const std::uint64_t space : {least - 1, least}) {
    now_ += 100 * kSecond;  // nobody hopes for room any more
    coordinator_->flow().on_log({.space = space, .full = 99}, now_);
    coordinator_->intake().retire_replica(now_);
    turn();
    EXPECT_EQ(proposed().empty(), space != least);
  }
}

TEST_F(FullLogTest, WhatIsChosenIsKeptOnceSoThatNoStartProposesItAgain) {
  for (const std::uint64_t durable : {5, 5, 6}) {
    acceptor_->on_durable({.durable = durable, .space = log_reserve(kValueBytesMax)}, now_,
                          effects_);
  }
  ASSERT_EQ(effects_.keeps().size(), 1u);
  EXPECT_EQ(effects_.keeps()[0].instance, Instance{});
  EXPECT_EQ(effects_.keeps()[0].chosen_below, at(5));
}

TEST_F(FullLogTest, NobodyIsRetiredForOneThatIsBelowTheFloor) {
  acceptor_->repair().on_trimmed({5ull}, now_);
  pass_with(90, 2 * kSecond, {0});
  EXPECT_EQ(retired(), 0u);
}

TEST_F(FullLogTest, TheLastWhoseDiskReachesTheFloorStaysUntilAnotherHasWritten) {
  const Change removal{.operation = 9,
                       .verb = ChangeVerb::kRemove,
                       .kind = JoinKind::kReplica,
                       .member = learner_id(0)};
  const auto asked = [&] {
    effects_.clear();
    acceptor_->storage().retention().request_checkpoints(0, now_ += 50 * kMillisecond, effects_);
    for (const std::uint32_t replica : {0, 1}) report(replica, at(5));
    return sent(effects_, MessageType::kHold).size();
  };
  EXPECT_EQ(asked(), 0u);
  acceptor_->repair().on_trimmed({4ull}, now_);  // for a third one, which is gone since
  ASSERT_EQ(asked(), 1u);
  EXPECT_EQ(effects_.frames()[0].to, configuration_.learners[1].endpoint);
  EXPECT_EQ(coordinator_->intake().change(removal, now_), ChangeVerdict::kLastState);
  holds(1, 5);
  EXPECT_EQ(asked(), 0u);
  EXPECT_EQ(coordinator_->intake().change(removal, now_), ChangeVerdict::kAllowed);
}

/// Were it always asked, each checkpoint would raise the floor above another one, without end.
TEST_F(FullLogTest, AThirdReplicaBelowTheFloorIsAskedOnlyOnceAnotherIsGone) {
  configuration_.learners.push_back(
      {learner_id(2), endpoint_of(learner_id(2)), configuration_.learners[0].partitions});
  holds(2, 4);
  ASSERT_EQ(acceptor_->window().trimmed_below(), at(4));
  acceptor_->storage().retention().request_checkpoints(0, now_, effects_);
  EXPECT_TRUE(sent(effects_, MessageType::kHold).empty());
  now_ += 5 * kSecond;
  holds(0, 4);
  acceptor_->storage().retention().request_checkpoints(0, now_, effects_);
  ASSERT_EQ(sent(effects_, MessageType::kHold).size(), 1u);
  EXPECT_EQ(effects_.frames()[0].to, configuration_.learners[1].endpoint);
}

TEST_F(FullLogTest, TheLastThatHasAStateIsNeverRetired) {
  pass_with(90, 60 * kSecond, {1});  // who has written more is gone
  EXPECT_EQ(retired(), 0u);
  holds(1, 4);  // and as much as the other
  pass_with(90, 60 * kSecond, {0});
  EXPECT_EQ(retired(), 0u);
}

}  // namespace
}  // namespace annulus::consensus
