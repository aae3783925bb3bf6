// A whole ring in which one acceptor feeds the first learner. With fanout, the frames that reach a
// learner's transport show whom the coordinator sends to.
#include "consensus/wire/group_feed.h"

#include <gtest/gtest.h>

#include "tests/support/ring_fixture.h"

namespace annulus::consensus {
namespace {

using support::LocalRing;
using support::up_to;

class GroupFeedTest : public support::RingTest {
 protected:
  static constexpr std::uint32_t kFedNode = LocalRing::kAcceptors;

  ~GroupFeedTest() override { ring_.reset(); }  // The feed must outlive the nodes.

  void start_with_feed(std::uint32_t feeder, Dissemination dissemination = Dissemination::kFanout) {
    AcceptorNodeOptions options;
    options.coordinator.founding_versions = Versions::at_level(kOldestServedLevel);
    start(dissemination, options, &feed_);
    options.feeds = {&feed_};
    options.coordinate = feeder == 0;
    ring_->acceptors[feeder] = ring_->make_acceptor(feeder, options);
    run(500);
    order(1);  // A new cluster raises its feature level with its first value.
    run(500);
  }
  /// Submits `count` more values, and returns how many frames reached the fed learner's transport.
  std::uint64_t order(std::uint64_t count, std::uint32_t bytes = 100) {
    const auto& received =
        ring_->fabric.transport(kFedNode).counters()[dataplane::TransportCounter::kRxFrames];
    const std::uint64_t before = received.get();
    for (std::uint64_t i = 0; i < count; ++i) {
      submit(++submitted_, bytes);
      run(5);
    }
    run(100);
    return received.get() - before;
  }
  std::uint64_t count(FeedCounter which) const { return feed_.counters()[which].get(); }

  /// Sends a batch of reads to the fed learner, and returns whether it is released in a round trip.
  bool is_read_served() {
    Slice bytes = pool_.allocate();
    bytes.truncate(8);
    std::memset(bytes.mutable_data(), 0, 8);
    const Value value{
        {kNoNode, 9, ++read_last_}, dataplane::hash_bytes(bytes.bytes()), kAllPartitions, 8};
    const Query query{to_wire(value), to_wire(cut(8, ring_->fragment, 0))};
    Effects effects;
    effects.send_now(LocalRing::endpoint(kFedNode), MessageType::kRead, query).payload = bytes;
    port_->send(now_, effects);
    run(2);
    return delivered_[0].back() == read_last_;
  }

  std::uint64_t read_last_ = 1'000'000;
  GroupFeed feed_;
  std::uint64_t submitted_ = 0;
};

TEST_F(GroupFeedTest, TheCoordinatorSendsNothingToAReplicaThatAnotherAcceptorFeeds) {
  start_with_feed(1);
  EXPECT_EQ(order(50) + order(50, 30'000), 0U);
  EXPECT_EQ(delivered_[0], up_to(submitted_));
  EXPECT_EQ(delivered_[1], up_to(submitted_));
}

TEST_F(GroupFeedTest, TheCoordinatorFeedsTheReplicaOfItsOwnServer) {
  start_with_feed(0);
  EXPECT_EQ(order(50) + order(50, 30'000), 0U);
  EXPECT_EQ(delivered_[0], up_to(submitted_));
}

TEST_F(GroupFeedTest, NothingIsFedInARingOfHops) {
  start_with_feed(1, Dissemination::kRing);
  EXPECT_GE(order(50), 50U);
  EXPECT_EQ(count(FeedCounter::kFrames), 0U);
  EXPECT_EQ(delivered_[1], up_to(submitted_));
}

TEST_F(GroupFeedTest, HeartbeatsKeepAReplicaFedWhileTheClusterIsIdle) {
  start_with_feed(1);
  for (int i = 0; i < 1'000; ++i) {
    run(1, kMillisecond);
    ASSERT_TRUE(ring_->learners[0]->is_fed());
  }
}

TEST_F(GroupFeedTest, AReplicaReceivesByItselfWhileItsAcceptorIsSilent) {
  start_with_feed(2);
  order(1);
  stopped_[2] = true;
  order(10);
  EXPECT_EQ(delivered_[0], up_to(2));
  run(3 * FeedWatch::kSlack / (100 * kMicrosecond), 100 * kMicrosecond);
  EXPECT_EQ(delivered_[0], up_to(submitted_));
  EXPECT_GE(order(10), 10U);

  stopped_[2] = false;
  run(2 * FeedWatch::kLongPause / (200 * kMicrosecond), 200 * kMicrosecond);
  EXPECT_EQ(order(10), 0U);
  EXPECT_EQ(delivered_[0], up_to(submitted_));
}

TEST_F(GroupFeedTest, AStalledReplicaDoesNotHoldItsAcceptorBack) {
  start_with_feed(1);
  stopped_[2] = true;  // The feeding acceptor is needed for every decision.
  stopped_[kFedNode] = true;
  order(700, 30'000);
  EXPECT_EQ(delivered_[1], up_to(submitted_));
  EXPECT_GT(count(FeedCounter::kRingFull), 0U);

  stopped_[kFedNode] = false;
  run(10'000);
  EXPECT_EQ(delivered_[0], up_to(submitted_));
}

TEST_F(GroupFeedTest, AFeedKeepsNothingWithoutAReplica) {
  start_with_feed(1);
  ring_->learners.erase(ring_->learners.begin());
  order(10);
  EXPECT_EQ(delivered_[1], up_to(submitted_));
  EXPECT_TRUE(feed_.is_empty());
}

TEST_F(GroupFeedTest, AReplicaLeavesALaggingFeedWithoutMissingAValue) {
  start_with_feed(1);
  feed_.set_lagging(true);
  ring_->learners[0]->poll(now_, 64);
  EXPECT_FALSE(ring_->learners[0]->is_fed());
  EXPECT_GE(order(50), 50U);
  EXPECT_EQ(delivered_[0], up_to(submitted_));
}

TEST_F(GroupFeedTest, ReadNeedsOnlyTheCoordinatorAndDoesNotWaitForAnUndecidedWrite) {
  start_with_feed(2);
  stopped_[1] = stopped_[2] = true;
  submit(2, 100);
  run(5);
  ASSERT_TRUE(is_read_served());
  const auto& received =
      ring_->fabric.transport(kFedNode).counters()[dataplane::TransportCounter::kRxFrames];
  stopped_ = {};
  run(50);
  const std::uint64_t before = received.get();
  for (int i = 0; i < 10; ++i) EXPECT_TRUE(is_read_served());
  EXPECT_EQ(received.get() - before, 20u) << "each read takes its own frame and one answer";
}

TEST_F(GroupFeedTest, CoordinatorsAnswerBringsTheDecisionThatAReadWaitsFor) {
  start_with_feed(1);
  submit(2, 100);
  run(1);
  stopped_[1] = true;  // It has voted, but will not pass on the decision.
  run(5);
  ASSERT_EQ(delivered_[1], up_to(2));
  ASSERT_EQ(delivered_[0], up_to(1));
  EXPECT_TRUE(is_read_served());
  EXPECT_EQ(delivered_[0].at(1), 2u);
}

}  // namespace
}  // namespace annulus::consensus
