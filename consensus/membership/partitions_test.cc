#include "consensus/membership/partitions.h"

#include <gtest/gtest.h>

#include "consensus/acceptor/log_retention.h"
#include "consensus/membership/membership.h"
#include "tests/support/durable_coordinator_fixture.h"

namespace annulus::consensus {
namespace {

Configuration holding(const std::vector<std::uint64_t>& partitions) {
  Configuration configuration;
  configuration.acceptors.push_back({NodeId{1}});
  std::uint32_t id = 10;
  for (const std::uint64_t each : partitions) {
    configuration.learners.push_back({NodeId{id++}, {}, PartitionMask{each}});
  }
  return configuration;
}

Change move_of(std::uint64_t partitions, std::uint32_t takers) {
  return {.operation = 7,
          .verb = ChangeVerb::kMove,
          .kind = JoinKind::kReplica,
          .partitions = PartitionMask{partitions},
          .takers = takers};
}

Configuration moving() {
  return changed(holding({0b111, 0b111, 0b111, 0b111, 0b1000}), move_of(0b100, 0b1100),
                 Instance{40}, kFirstInstance);
}

TEST(PartitionRuns, EachFitsOneByte) {
  for (std::uint64_t bits = 0; bits < 2u << kPartitionsMax; ++bits) {
    if (!is_run(PartitionMask{bits})) continue;
    EXPECT_EQ(raw(unpack_run(pack_run(PartitionMask{bits}))), bits);
  }
}

TEST(PartitionMove, LeavesEitherSideARunAndAReplica) {
  const Configuration now = holding({0b111, 0b111, 0b1000});
  EXPECT_EQ(judge(now, move_of(0b100, 0b10)), ChangeVerdict::kAllowed);
  EXPECT_EQ(judge(now, move_of(0b011, 0b10)), ChangeVerdict::kAllowed);
  for (const std::uint64_t partitions : {0b000, 0b010, 0b101, 0b111}) {
    EXPECT_EQ(judge(now, move_of(partitions, 0b10)), ChangeVerdict::kNotAnEnd);
  }
  EXPECT_EQ(judge(now, move_of(0b100, 0b011)), ChangeVerdict::kTooFew);
  EXPECT_EQ(judge(now, move_of(0b100, 0b110)), ChangeVerdict::kNotHeld);
  EXPECT_EQ(judge(now, move_of(0b100, 0b100)), ChangeVerdict::kNotHeld);
  EXPECT_EQ(judge(now, move_of(0b100, 0b1000)), ChangeVerdict::kNoSuchMember);
  EXPECT_EQ(judge(now, move_of(0b100, 0)), ChangeVerdict::kNoSuchMember);
}

TEST(PartitionMove, DrawsNoBorderUntilItIsDone) {
  std::array<std::byte, kConfigurationBytesMax> bytes;
  const auto encoded = std::span(bytes).first(encode(moving(), bytes));
  ASSERT_TRUE(valid_configuration(encoded));
  const Configuration begun = decode(encoded, {});
  EXPECT_EQ(borders_of(begun), 0b11001);
  const Configuration done = changed(begun, {8, ChangeVerb::kMoved, JoinKind::kReplica}, {}, {});
  EXPECT_EQ(done.learners, holding({0b11, 0b11, 0b100, 0b100, 0b1000}).learners);
  EXPECT_EQ(borders_of(done), 0b11101);
}

TEST(PartitionMove, IsCalledOffByAnyOtherChangeOfReplicas) {
  for (const ChangeVerb verb : {ChangeVerb::kAdd, ChangeVerb::kRemove, ChangeVerb::kRetire}) {
    const Configuration next = changed(moving(), {8, verb, JoinKind::kReplica, NodeId{12}}, {}, {});
    EXPECT_TRUE(std::ranges::none_of(next.learners, &LearnerMember::moves));
    EXPECT_EQ(raw(next.learners[3].partitions), 0b111u);
  }
}

TEST(PartitionMove, HasLogsKeptForEitherSide) {
  std::array<LearnerProgress, 5> held;
  const std::array<std::uint64_t, 5> below{30, 31, 10, 11, 35};
  for (std::size_t i = 0; i < held.size(); ++i) held[i].tell(1, Instance{below[i]}, 1);
  EXPECT_EQ(trim_point(moving(), held), Instance{10});
}

Configuration merging() {
  return changed(holding({0b11, 0b11, 0b100, 0b100, 0b1000}), move_of(0b100, 0b11), Instance{40},
                 kFirstInstance);
}

TEST(GroupMerge, TakesAWholeNeighbourIntoAWholeGroup) {
  const Configuration now = holding({0b11, 0b11, 0b1100, 0b10000});
  EXPECT_EQ(judge(now, move_of(0b1100, 0b11)), ChangeVerdict::kAllowed);
  EXPECT_EQ(judge(now, move_of(0b11, 0b100)), ChangeVerdict::kAllowed);
  EXPECT_EQ(judge(now, move_of(0b100, 0b11)), ChangeVerdict::kNotHeld);
  EXPECT_EQ(judge(now, move_of(0b10000, 0b11)), ChangeVerdict::kNotHeld);
  EXPECT_EQ(judge(now, move_of(0b1100, 0b1)), ChangeVerdict::kNotHeld);
  EXPECT_EQ(judge(now, move_of(0b1100, 0b1011)), ChangeVerdict::kNotHeld);
  Change during_split = move_of(0b1000, 0b1111);
  during_split.operation = 8;
  EXPECT_EQ(judge(moving(), during_split), ChangeVerdict::kBusy);
}

TEST(GroupMerge, EndsWithoutTheGivers) {
  std::array<std::byte, kConfigurationBytesMax> bytes;
  const auto encoded = std::span(bytes).first(encode(merging(), bytes));
  ASSERT_TRUE(valid_configuration(encoded));
  const Configuration begun = decode(encoded, {});
  EXPECT_EQ(begun.merge, (GroupMerge{1, PartitionMask{0b100}, PartitionMask{0b11}}));
  const Configuration done = changed(begun, {8, ChangeVerb::kMoved, JoinKind::kReplica}, {}, {});
  EXPECT_EQ(done.merge, GroupMerge{1});
  EXPECT_EQ(borders_of(done), 0b11001);
  EXPECT_FALSE(done.learner_index(NodeId{12}));
  EXPECT_EQ(raw(done.learners[1].partitions), 0b111u);
}

TEST(GroupMerge, IsNotCalledOffAndKeepsAReplicaOfEachGroup) {
  const auto of = [](ChangeVerb verb, std::uint32_t id) {
    return Change{std::uint64_t{100} + id, verb, JoinKind::kReplica, NodeId{id}};
  };
  EXPECT_EQ(judge(merging(), of(ChangeVerb::kAdd, 0)), ChangeVerdict::kBusy);
  EXPECT_EQ(judge(merging(), of(ChangeVerb::kReplace, 10)), ChangeVerdict::kBusy);
  ASSERT_EQ(judge(merging(), of(ChangeVerb::kRemove, 12)), ChangeVerdict::kAllowed);
  const Configuration next = changed(merging(), of(ChangeVerb::kRemove, 12), {}, {});
  EXPECT_EQ(next.merge, merging().merge);
  EXPECT_EQ(judge(next, of(ChangeVerb::kRemove, 13)), ChangeVerdict::kTooFew);
}

using PartitionHandOver = support::DurableCoordinatorTest;

TEST_F(PartitionHandOver, WaitsUntilEachHasTheStateOnItsDisk) {
  using namespace support;
  start_durable(3);
  coordinator_->start(now_, effects_);
  written(1);
  promise(1, {});
  submit(1, 4);
  turn();
  vote_for(1, 4);
  written(5);
  configuration_.from = at(5);
  for (std::uint32_t i = 0; i < 2; ++i) {
    configuration_.learners[i].keeps = PartitionMask{i + 1};
    report(i, at(5));
    acceptor_->storage().on_held(i, kLearnerEpoch, at(4), now_);
  }
  for (std::uint32_t i = 0; i < 2; ++i) {
    acceptor_->storage().on_held(i, kLearnerEpoch, at(5), now_);
    coordinator_->intake().finish_move(now_);
    turn();
    EXPECT_EQ(count(CoordinatorCounter::kMembersChanged), i);
  }
}

TEST_F(PartitionHandOver, MergeWaitsForBothGroupsAndEndsOnTheTakersReport) {
  using namespace support;
  start_durable(3);
  coordinator_->start(now_, effects_);
  written(1);
  promise(1, {});
  const auto say = [this](std::uint32_t learner, bool holds_state, const MergeStanding& merges) {
    coordinator_->flow().on_learner_status(
        learner, {kLearnerEpoch, at(1), holds_state, false, merges}, now_);
  };
  for (std::uint32_t i = 0; i < 2; ++i)
    configuration_.learners[i].partitions = PartitionMask{i + 1};
  say(0, true, {});
  say(1, false, {});
  EXPECT_EQ(coordinator_->intake().change(move_of(0b10, 0b1), now_), ChangeVerdict::kLastState);
  say(1, true, {.is_possible = false});
  EXPECT_EQ(coordinator_->intake().change(move_of(0b10, 0b1), now_), ChangeVerdict::kLastState);
  configuration_.merge = {1, PartitionMask{0b10}, PartitionMask{0b1}};
  for (std::uint16_t done = 0; done < 2; ++done) {
    say(0, true, {done});
    coordinator_->intake().finish_move(now_);
    turn();
    EXPECT_EQ(count(CoordinatorCounter::kMembersChanged), done);
  }
}

}  // namespace
}  // namespace annulus::consensus
