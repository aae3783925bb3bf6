// What is kept after the loss of a majority: recovery_plan.h.
#include "tools/cli/recover/recovery_plan.h"

#include <gtest/gtest.h>

#include "consensus/membership/membership.h"
#include "consensus/verification/order_history.h"

namespace annulus::tools {
namespace {

using consensus::Ballot;
using consensus::Configuration;
using consensus::Instance;
using consensus::NodeId;
using consensus::PartitionMask;
using consensus::Value;
using Checkpoints = std::vector<SurvivingCheckpoint>;

constexpr NodeId kReplicaA{11};
constexpr NodeId kReplicaB{12};

Configuration five_acceptors(bool divided = false) {
  Configuration members;
  for (std::uint32_t id = 1; id <= 5; ++id) members.acceptors.push_back({NodeId{id}, {}});
  members.learners = {{kReplicaA, {}, PartitionMask{divided ? 1U : 3U}},
                      {kReplicaB, {}, PartitionMask{divided ? 2U : 3U}}};
  return members;
}

Value command(std::uint64_t number) {
  return {{NodeId{20}, 1, number}, number, consensus::kAllPartitions, 8};
}

/// It holds the decided instances from `first` to before `decided_below`.
SurvivingLog decided_log(std::uint32_t id, std::uint64_t first, std::uint64_t decided_below) {
  return {NodeId{id},
          {.chosen_below = Instance{decided_below},
           .trimmed_below = Instance{first},
           .mark = {Instance{decided_below}, consensus::OrderHash{0x100000007}}}};
}

SurvivingLog accepting(SurvivingLog log, std::initializer_list<std::uint64_t> instances,
                       std::uint64_t ballot = 1) {
  for (const std::uint64_t i : instances) {
    log.known.accepted.push_back({Instance{i}, Ballot{ballot}, command(i), {}});
  }
  return log;
}

std::vector<std::byte> encoded(const Configuration& members) {
  std::vector<std::byte> bytes(consensus::kConfigurationBytesMax);
  bytes.resize(encode(members, bytes));
  return bytes;
}

/// The first instance of the new log and its end; zeros if the plan is refused.
std::pair<int, int> kept(const Result<RecoveryPlan>& plan) {
  return plan ? std::pair<int, int>(raw(plan->first), raw(plan->end)) : std::pair(0, 0);
}

TEST(RecoveryPlan, AMajorityNeedsNoRecovery) {
  const SurvivingLogs logs({decided_log(1, 1, 9), decided_log(2, 1, 9), decided_log(3, 1, 9)});
  EXPECT_NE(logs.plan(five_acceptors(), {}).error().message.find("3 of 5"), std::string::npos);
}

TEST(RecoveryPlan, AcceptedValuesAreKeptUpToTheFirstGap) {
  const SurvivingLogs logs({accepting(decided_log(1, 1, 10), {10, 11, 13, 14})});
  EXPECT_EQ(kept(logs.plan(five_acceptors(), {})), std::pair(1, 12));
  EXPECT_EQ(logs.count_from(Instance{12}), 2U);
}

TEST(RecoveryPlan, LogsFillEachOthersGapsAndTheHighestBallotCounts) {
  SurvivingLog damaged = accepting(decided_log(1, 1, 10), {10, 12}, 1);
  damaged.known.missing = {Instance{4}};
  const SurvivingLogs logs({damaged, accepting(decided_log(2, 1, 6), {10, 11}, 2)});
  EXPECT_EQ(kept(logs.plan(five_acceptors(), {})), std::pair(1, 13));
  EXPECT_EQ(logs.source_of(Instance{4}), 1U);
  EXPECT_EQ(logs.source_of(Instance{10}), 1U);
  EXPECT_EQ(logs.source_of(Instance{12}), 0U);
}

TEST(RecoveryPlan, AnAcceptedValueDoesNotStandInForADecidedOne) {
  const SurvivingLogs logs({decided_log(1, 7, 10), accepting(decided_log(2, 1, 6), {6})});
  EXPECT_FALSE(logs.plan(five_acceptors(), {}));
}

TEST(RecoveryPlan, ACheckpointMustReachATrimmedLog) {
  const SurvivingLogs logs({decided_log(1, 50, 90)});
  EXPECT_FALSE(logs.plan(five_acceptors(), {}));
  EXPECT_FALSE(logs.plan(five_acceptors(), Checkpoints{{kReplicaA, Instance{48}}}));
  EXPECT_EQ(kept(logs.plan(five_acceptors(), Checkpoints{{kReplicaA, Instance{49}}})),
            std::pair(50, 90));
}

TEST(RecoveryPlan, ACheckpointAheadOfTheLogsIsKept) {
  const SurvivingLogs logs({accepting(decided_log(1, 1, 10), {21})});
  const Checkpoints checkpoints{{kReplicaA, Instance{5}}, {kReplicaB, Instance{20}}};
  EXPECT_EQ(kept(logs.plan(five_acceptors(), checkpoints)), std::pair(21, 22));
}

TEST(RecoveryPlan, OnlyDecidedOrExecutedValuesAreCertain) {
  const SurvivingLogs logs({accepting(decided_log(1, 1, 10), {10, 11, 12})});
  EXPECT_EQ(logs.plan(five_acceptors(), {})->certain_below, Instance{10});
  const Checkpoints checkpoints{{kReplicaA, Instance{11}}};
  EXPECT_EQ(logs.plan(five_acceptors(), checkpoints)->certain_below, Instance{12});
  EXPECT_EQ(logs.plan(five_acceptors(true), checkpoints)->certain_below, Instance{10});
}

TEST(RecoveryPlan, ACheckpointOfAnEarlierReleaseNeedsAllThatItSpans) {
  const SurvivingLogs logs({accepting(decided_log(1, 1, 10), {10})});
  const auto use = [&logs](std::uint64_t first, std::uint64_t last) {
    const Checkpoints checkpoints{
        {.member = kReplicaA, .instance = Instance{first}, .last_instance = Instance{last}}};
    return logs.plan(five_acceptors(), checkpoints)->checkpoints[0];
  };
  EXPECT_EQ(use(5, 9), CheckpointUse::kKept);
  EXPECT_EQ(use(5, 10), CheckpointUse::kIncomplete);
  EXPECT_EQ(use(20, 25), CheckpointUse::kIncomplete);
  EXPECT_EQ(use(20, 20), CheckpointUse::kKept);
}

TEST(RecoveryPlan, AnUpgradeThatOnlyACheckpointKnowsOfIsKept) {
  const SurvivingLogs logs({decided_log(1, 1, 10)});
  const auto upgraded = consensus::Versions::at_level(2);
  const Checkpoints checkpoints{
      {.member = kReplicaA, .instance = Instance{20}, .versions = upgraded}};
  const auto plan = logs.plan(five_acceptors(), checkpoints);
  ASSERT_TRUE(plan);
  EXPECT_EQ(logs.recovered_members(*plan, {}).versions, upgraded);
}

TEST(RecoveryPlan, TheCheckpointOfAStrangerOrOfOtherPartitionsIsNotUsed) {
  const SurvivingLogs logs({decided_log(1, 1, 10)});
  const Checkpoints checkpoints{{NodeId{99}, Instance{20}},
                                {kReplicaA, Instance{20}, PartitionMask{1}}};
  const auto plan = logs.plan(five_acceptors(), checkpoints);
  ASSERT_EQ(kept(plan), std::pair(1, 10));
  EXPECT_EQ(plan->checkpoints,
            (std::vector{CheckpointUse::kNoMember, CheckpointUse::kOtherPartitions}));
}

TEST(RecoveryPlan, EveryGroupMustReachTheSameEnd) {
  const SurvivingLogs logs({decided_log(1, 50, 90)});
  Checkpoints checkpoints{{kReplicaA, Instance{70}}};
  EXPECT_FALSE(logs.plan(five_acceptors(true), checkpoints));
  checkpoints.push_back({kReplicaB, Instance{90}});
  EXPECT_FALSE(logs.plan(five_acceptors(true), checkpoints));
  checkpoints[1].instance = Instance{60};
  EXPECT_EQ(kept(logs.plan(five_acceptors(true), checkpoints)), std::pair(61, 90));
}

TEST(RecoveryPlan, AGroupThatExecutedOtherValuesReplaysTheLog) {
  const SurvivingLog log = accepting(decided_log(1, 1, 10), {10});
  const auto after = [&log](NodeId replica, const Value& value) {
    consensus::OrderHistory history;
    history.restart(log.known.mark.below);
    history.resume(log.known.mark);
    history.append(value);
    return SurvivingCheckpoint{.member = replica, .instance = Instance{10}, .mark = history.mark()};
  };
  const Checkpoints checkpoints{after(kReplicaA, command(10)), after(kReplicaB, command(77))};
  const auto plan = SurvivingLogs({log}).plan(five_acceptors(true), checkpoints);
  ASSERT_EQ(kept(plan), std::pair(1, 11));
  EXPECT_EQ(plan->checkpoints, (std::vector{CheckpointUse::kKept, CheckpointUse::kOtherHistory}));
}

TEST(RecoveryPlan, TheMembersAreTheNewestWithOneAcceptor) {
  const consensus::Change retire{.operation = 7,
                                 .verb = consensus::ChangeVerb::kRetire,
                                 .kind = consensus::JoinKind::kReplica,
                                 .member = kReplicaA};
  const consensus::Change remove{.operation = 8,
                                 .verb = consensus::ChangeVerb::kRemove,
                                 .kind = consensus::JoinKind::kReplica,
                                 .member = kReplicaB};
  Configuration stored = changed(five_acceptors(), retire, Instance{4}, Instance{1});
  stored.versions.of[1] = 3;
  Configuration expected = changed(stored, remove, Instance{10}, Instance{1});
  SurvivingLog log = decided_log(2, 1, 10);
  log.known.configuration = encoded(stored);
  const Value change{{consensus::kMembership, 1, expected.epoch}, 1, consensus::kAllPartitions, 8};
  log.known.accepted.push_back({Instance{10}, Ballot{1}, change, encoded(expected)});
  const SurvivingLogs logs({decided_log(1, 1, 3), log});
  const auto plan = logs.plan(five_acceptors(), {});
  ASSERT_TRUE(plan);
  expected.epoch = 4;
  expected.acceptors = {{NodeId{consensus::kFirstAssignedId + 4}, {1, 2}, 33}};
  EXPECT_EQ(encoded(logs.recovered_members(*plan, {{}, {1, 2}, 33})), encoded(expected));
}

}  // namespace
}  // namespace annulus::tools
