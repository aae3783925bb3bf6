// What acceptors with logs may give up: log_retention.h.
#include "consensus/acceptor/log_retention.h"

#include <gtest/gtest.h>

#include "tests/support/durable_coordinator_fixture.h"

namespace annulus::consensus {
namespace {

Instance floor_with(const std::vector<std::uint64_t>& partitions,
                    const std::vector<std::uint64_t>& held,
                    const std::vector<std::uint64_t>& retired = {}) {
  Configuration configuration;
  std::vector<LearnerProgress> places(partitions.size());
  for (std::size_t i = 0; i < partitions.size(); ++i) {
    const NodeId id = partitions[i] == 0 ? kNoNode : NodeId{static_cast<std::uint32_t>(i + 1)};
    configuration.learners.push_back({id, {}, PartitionMask{partitions[i]}});
    if (i < retired.size()) configuration.learners[i].retired = Instance{retired[i]};
    if (held[i] != 0) places[i].tell(1, Instance{held[i]}, kSecond);
  }
  return trim_point(configuration, places);
}

TEST(Floor, TwoReplicasCanAlwaysGoOnFromTheirDisks) {
  EXPECT_EQ(floor_with({1, 1, 1}, {50, 90, 70}), Instance{70});
  EXPECT_EQ(floor_with({1, 1}, {50, 90}), Instance{50});
  EXPECT_EQ(floor_with({1, 1, 1}, {0, 90, 0}), kFirstInstance)
      << "nobody else is known to hold any";
}

TEST(Floor, OfASingleReplicaItsOwnDiskCounts) { EXPECT_EQ(floor_with({1}, {50}), Instance{50}); }

TEST(Floor, ReplicasOfOtherPartitionsCannotHelp) {
  EXPECT_EQ(floor_with({1, 2}, {50, 90}), Instance{50});
  EXPECT_EQ(floor_with({1, 3, 3}, {80, 90, 60}), Instance{60});
}

TEST(Floor, AVacantPlaceIsNotWaitedFor) {
  EXPECT_EQ(floor_with({1, 0}, {50, 0}), Instance{50});
  EXPECT_EQ(floor_with({0}, {0}), kFirstInstance);
}

TEST(Floor, WhoWasRetiredCountsAgainOnceItHoldsWhatCameSince) {
  EXPECT_EQ(floor_with({1, 1}, {90, 50}, {0, 70}), Instance{90});
  EXPECT_EQ(floor_with({1, 1}, {90, 70}, {0, 70}), Instance{90});
  EXPECT_EQ(floor_with({1, 1}, {90, 71}, {0, 70}), Instance{71});
  EXPECT_EQ(floor_with({1, 1, 1}, {90, 50, 80}, {0, 70, 0}), Instance{80});
  EXPECT_EQ(floor_with({1, 1}, {60, 50}, {70, 70}), kFirstInstance) << "nobody is left to count";
}

/// Six instances are decided. The second replica is retired, and fetches a state.
class FloorOfALoad : public support::DurableCoordinatorTest {
 protected:
  void SetUp() override {
    start_durable(3);
    coordinator_->start(now_, effects_);
    written(1);
    promise(1, {});
    submit(1, 6);
    turn();
    vote_for(1, 6);
    written(7);
    turn();
    configuration_.learners[1].retired = Instance{1};
  }
  void report_load(std::uint64_t below, bool lacks_state = true) {
    acceptor_->storage().retention().on_report(1, Instance{below}, lacks_state, now_);
  }
  std::uint64_t floor_when_full(std::uint32_t percent) {
    acceptor_->storage().retention().request_checkpoints(percent, now_, effects_);
    acceptor_->storage().on_held(0, support::kLearnerEpoch, Instance{7}, now_);
    return raw(acceptor_->window().trimmed_below());
  }
};

TEST_F(FloorOfALoad, FollowsTheReplicaUntilItHasItsState) {
  for (const std::uint64_t below : {2, 4}) {
    report_load(below);
    EXPECT_EQ(floor_when_full(95), below);
    now_ += 2 * kSecond;
  }
  report_load(5, false);
  EXPECT_EQ(floor_when_full(10), 7u);
}

TEST_F(FloorOfALoad, PassesOneThatStandsStillWhenTheLogFills) {
  report_load(2);
  now_ += 2 * kSecond;
  report_load(2);
  EXPECT_EQ(floor_when_full(60), 2u);
  now_ += 100 * kMillisecond;
  EXPECT_EQ(floor_when_full(70), 7u);
}

TEST_F(FloorOfALoad, PassesOneThatIsSilent) {
  report_load(2);
  now_ += kSecond;
  EXPECT_EQ(floor_when_full(10), 7u);
}

}  // namespace
}  // namespace annulus::consensus
