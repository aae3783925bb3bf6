// When replicas report that their states differ, and when one of them stops (protocol.md T24).
#include "consensus/verification/state_comparison.h"

#include <gtest/gtest.h>

#include "consensus/wire/check_messages.h"
#include "tests/support/frames.h"

namespace annulus::consensus {
namespace {

class StateComparisonTest : public testing::Test {
 protected:
  void own(std::uint64_t from, std::uint64_t through, std::uint64_t hash) {
    comparison_.on_own({Instance{from}, Instance{through}, kAllPartitions, hash});
  }
  void peer(std::uint32_t learner, std::uint64_t instance, std::uint64_t hash,
            PartitionMask partitions = kAllPartitions) {
    comparison_.on_peer(frames_.frame(support::learner_id(learner), MessageType::kStateHash,
                                      StateHash{instance, instance, raw(partitions), hash}));
  }
  std::uint64_t count(ComparisonCounter which) { return comparison_.counters()[which].get(); }

  support::Frames frames_;
  Configuration configuration_ = support::configuration(3, 3);
  StateComparison comparison_{configuration_, 0};
};

TEST_F(StateComparisonTest, OnlySamplesOfTheSameInstanceAndPartitionsAreCompared) {
  own(10, 16, 1);
  peer(1, 17, 2);
  peer(2, 16, 2, PartitionMask{1});
  peer(2, 12, 1);
  EXPECT_EQ(count(ComparisonCounter::kMismatches), 0U);
  EXPECT_EQ(count(ComparisonCounter::kMatches), 1U);
}

TEST_F(StateComparisonTest, MismatchIsReportedOnceAndStaysUntilThePeerIsGone) {
  own(16, 16, 1);
  peer(1, 16, 2);
  EXPECT_EQ(comparison_.take_mismatch().value().peer, configuration_.learners[1].endpoint);
  EXPECT_FALSE(comparison_.take_mismatch());
  own(32, 32, 3);
  peer(1, 32, 3);
  EXPECT_EQ(count(ComparisonCounter::kDiffering), 1U);
  configuration_.learners[1].id = kNoNode;
  Effects effects;
  comparison_.tick(kSecond, effects);
  EXPECT_EQ(count(ComparisonCounter::kDiffering), 0U);
}

TEST_F(StateComparisonTest, AStandbyHasNoVoteAndIsToldTheMatchingHash) {
  own(16, 16, 1);
  own(32, 32, 3);
  Effects effects;
  comparison_.tick(0, effects);
  effects.clear();
  comparison_.on_peer(frames_.frame(kNoNode, MessageType::kStateHash,
                                    StateHash{16ULL, 16ULL, raw(kAllPartitions), 2ULL}));
  EXPECT_FALSE(comparison_.is_disputed());
  comparison_.tick(1, effects);
  ASSERT_EQ(effects.size(), 1U);
  EXPECT_EQ(reinterpret_cast<const StateHash*>(effects.frames()[0].message())->hash, 1U);
}

TEST_F(StateComparisonTest, ReplicaThatLagsIsOutvotedWhenItGetsThere) {
  peer(1, 16, 2);
  peer(2, 16, 2);
  peer(1, 32, 5);
  EXPECT_FALSE(comparison_.outvoted_at());
  own(16, 16, 1);
  EXPECT_EQ(comparison_.outvoted_at(), Instance{16});
}

TEST_F(StateComparisonTest, PeersThatDisagreeWithEachOtherOutvoteNobody) {
  own(16, 16, 1);
  peer(1, 16, 2);
  peer(2, 16, 3);
  EXPECT_EQ(count(ComparisonCounter::kDiffering), 2U);
  EXPECT_FALSE(comparison_.outvoted_at());
}

TEST_F(StateComparisonTest, HalfOfTheReplicasOutvoteNobody) {
  configuration_ = support::configuration(3, 4);
  own(16, 16, 1);
  peer(1, 16, 2);
  peer(2, 16, 2);
  EXPECT_FALSE(comparison_.outvoted_at());
  EXPECT_TRUE(comparison_.is_disputed());
}

TEST_F(StateComparisonTest, ADifferenceIsDisputedUntilAMajoritySidesWithThisReplica) {
  own(8, 8, 7);
  own(16, 16, 1);
  peer(1, 16, 2);
  EXPECT_TRUE(comparison_.is_disputed());
  peer(2, 8, 7);
  EXPECT_TRUE(comparison_.is_disputed());
  peer(2, 16, 1);
  EXPECT_FALSE(comparison_.is_disputed());
  own(32, 32, 3);
  peer(1, 32, 4);
  EXPECT_FALSE(comparison_.is_disputed());
}

TEST_F(StateComparisonTest, APeerThatDiffersFromAConfirmedStateStartsNoDispute) {
  own(16, 16, 1);
  peer(2, 16, 1);
  peer(1, 16, 2);
  EXPECT_FALSE(comparison_.is_disputed());
}

TEST_F(StateComparisonTest, TheSurvivorAnswersAgain) {
  own(16, 16, 1);
  peer(1, 16, 2);
  peer(2, 16, 3);
  comparison_.on_survivor(support::learner_id(0));
  own(32, 32, 4);
  peer(1, 32, 5);
  EXPECT_FALSE(comparison_.is_disputed() || comparison_.outvoted_at());
}

TEST_F(StateComparisonTest, OnlyADisputedReplicaGivesWayToTheSurvivor) {
  own(16, 16, 1);
  comparison_.on_survivor(support::learner_id(1));
  peer(1, 16, 2);
  comparison_.on_survivor(support::proposer_id(0));
  EXPECT_TRUE(comparison_.is_disputed() && !comparison_.outvoted_at());
  comparison_.on_survivor(support::learner_id(1));
  EXPECT_EQ(comparison_.outvoted_at(), Instance{16});
}

TEST_F(StateComparisonTest, ADisputeOutlastsARestart) {
  StateComparison restarted(configuration_, 0, true);
  restarted.on_own({Instance{16}, Instance{16}, kAllPartitions, 1});
  EXPECT_TRUE(restarted.is_disputed());
  restarted.on_peer(frames_.frame(support::learner_id(1), MessageType::kStateHash,
                                  StateHash{16ULL, 16ULL, raw(kAllPartitions), 1ULL}));
  EXPECT_FALSE(restarted.is_disputed());
}

}  // namespace
}  // namespace annulus::consensus
