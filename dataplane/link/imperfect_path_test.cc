// What saturated links achieve on paths that change, reorder, jitter, lose packets or queue them.
// Headers take 4 % of the bottleneck, so 0.96 is the largest share.
#include <gtest/gtest.h>

#include "dataplane/link/test_paths.h"

namespace annulus::dataplane::links {
namespace {

constexpr Nanos kUs = kMicrosecond;
constexpr Nanos kMs = kMillisecond;

/// Host 0 sends to host 1.
struct OneLink : TestNetwork {
  explicit OneLink(const TestPath& first_path, std::uint64_t seed = 1)
      : TestNetwork(2, first_path, seed) {
    saturate(0, address(1));
  }
};

TEST(ImperfectPathTest, LinkFillsALongerPathWithinHalfASecond) {
  OneLink network({});
  network.run(10 * kMs);
  network.path.delay = 500 * kUs;
  network.run(400 * kMs);
  const TestNetwork::Figures figures = network.run(150 * kMs);
  EXPECT_GT(figures.shares[1], 0.9);
  EXPECT_LT(figures.mean_queue, 400 * kUs);
}

/// It holds 4,200 packets, which is twice the receiver's queue.
constexpr TestPath kToOtherSite{.delay = 25 * kMs};

TEST(ImperfectPathTest, LinkFillsThePathToAnotherSite) {
  OneLink network(kToOtherSite);
  network.run(2'500 * kMs);
  const TestNetwork::Figures figures = network.run(500 * kMs);
  EXPECT_GT(figures.shares[1], 0.9);
  EXPECT_EQ(figures.overflowed, 0);
}

TEST(ImperfectPathTest, LinkKeepsHalfOfThatPathWithLossAndReordering) {
  OneLink network(kToOtherSite);
  network.path.loss = 0.001;
  network.path.spread = 200 * kUs;
  network.run(2'500 * kMs);
  const TestNetwork::Figures figures = network.run(500 * kMs);
  EXPECT_GT(figures.shares[1], 0.5);
  EXPECT_LT(figures.repaired, 0.005);
  EXPECT_EQ(network.count(LinkCounter::kDropMalformed), 0U);
}

TEST(ImperfectPathTest, LinkKeepsHalfOfThatPathThroughARouterWithAShortQueue) {
  OneLink network(kToOtherSite);
  network.path.queue_packets = 300;
  network.run(2'000 * kMs);
  const TestNetwork::Figures figures = network.run(2'000 * kMs);
  EXPECT_GT(figures.shares[1], 0.5);
  EXPECT_LT(figures.overflowed, 0.15);
}

TEST(ImperfectPathTest, FarPeerThatGoesBackToAnOlderReleaseGetsTheShortSpan) {
  OneLink network(kToOtherSite);
  network.run(2'000 * kMs);
  network.path.hides_long_span = true;
  network.run(1'500 * kMs);
  const std::uint64_t given_up = network.count(LinkCounter::kGaveUp);
  EXPECT_NEAR(network.run(1'500 * kMs).shares[1], 0.21, 0.03);
  EXPECT_EQ(network.count(LinkCounter::kGaveUp), given_up);
}

TEST(ImperfectPathTest, GroupFillsALongerPathAndLeavesNobodyBehind) {
  TestNetwork network(3, {});
  network.saturate_group(true);
  network.run(10 * kMs);
  network.path.delay = 500 * kUs;
  network.run(400 * kMs);
  EXPECT_GT(network.run(150 * kMs).shares[1], 0.85);
  EXPECT_EQ(network.count(LinkCounter::kReceiversLeftBehind), 0U);
}

TEST(ImperfectPathTest, LinkKeepsNoLongQueueOnAShorterPath) {
  OneLink network({.delay = 1'000 * kUs});
  network.run(50 * kMs);
  network.path.delay = 100 * kUs;
  network.run(350 * kMs);
  const TestNetwork::Figures figures = network.run(50 * kMs);
  EXPECT_GT(figures.shares[1], 0.9);
  EXPECT_LT(figures.mean_queue, 200 * kUs);
}

TEST(ImperfectPathTest, ReorderingCostsNeitherSpeedNorRepairs) {
  for (const Nanos delay : {10 * kUs, 500 * kUs}) {
    for (const bool multicast : {false, true}) {
      SCOPED_TRACE(testing::Message() << "delay " << delay << ", multicast " << multicast);
      TestNetwork network(2, {.delay = delay});
      network.saturate_group(multicast);
      network.run(10 * kMs);
      network.path.spread = 100 * kUs;
      network.run(10 * kMs);
      const TestNetwork::Figures figures = network.run(30 * kMs);
      EXPECT_GT(figures.shares[1], 0.9);
      EXPECT_LT(figures.repaired, 0.002);
    }
  }
}

TEST(ImperfectPathTest, RealLossIsRepairedOnceWithAndWithoutReordering) {
  for (const Nanos spread : {Nanos{0}, 100 * kUs}) {
    OneLink network({.delay = 500 * kUs, .spread = spread, .loss = 0.02});
    network.run(30 * kMs);
    const TestNetwork::Figures figures = network.run(70 * kMs);
    EXPECT_GT(figures.shares[1], 0.85) << spread;
    EXPECT_NEAR(figures.repaired, 0.02, 0.006) << spread;
  }
}

// The paths of one rack, one cloud zone and three zones.
constexpr std::array<TestPath, 3> kJitteryPaths{{
    {.megabits = 2'000, .delay = 25 * kUs, .jitter = 5 * kUs},
    {.megabits = 2'000, .delay = 100 * kUs, .jitter = 50 * kUs},
    {.megabits = 2'000, .delay = 400 * kUs, .jitter = 100 * kUs},
}};

TEST(ImperfectPathTest, WindowStaysOpenUnderJitter) {
  for (const TestPath& path : kJitteryPaths) {
    OneLink network(path);
    network.run(20 * kMs);
    const TestNetwork::Figures figures = network.run(60 * kMs);
    EXPECT_GT(figures.shares[1], 0.8) << path.delay;
    EXPECT_LT(figures.mean_queue, 2 * path.delay + 50 * kUs) << path.delay;
  }
}

TEST(ImperfectPathTest, WindowStaysOpenUnderJitterOnSharedCores) {
  for (const TestPath& path : kJitteryPaths) {
    OneLink network(path);
    network.share_cores(kSecond);
    network.run(80 * kMs);
    EXPECT_GT(network.run(120 * kMs).shares[1], 0.55) << path.delay;
  }
}

TEST(ImperfectPathTest, LinkOnSharedCoresKeepsItsSpeedOnALongerPathThatThenReorders) {
  OneLink network({});
  network.share_cores(2 * kSecond);
  network.run(50 * kMs);
  network.path.delay = 500 * kUs;
  network.run(500 * kMs);
  EXPECT_GT(network.run(200 * kMs).shares[1], 0.7);
  network.path.spread = 100 * kUs;
  network.run(50 * kMs);
  const TestNetwork::Figures figures = network.run(200 * kMs);
  EXPECT_GT(figures.shares[1], 0.7);
  EXPECT_LT(figures.repaired, 0.02);
  EXPECT_LT(figures.mean_queue, 5 * kMs);
}

// The target is 0.28 ms for the first packets of a burst, and the others wait behind them.
TEST(ImperfectPathTest, LinkYieldsToASlowerBottleneckAndDoesNotTakeItForALongerPath) {
  OneLink network({.megabits = 4'000, .delay = 500 * kUs});
  network.run(20 * kMs);
  network.path.megabits = 400;
  network.run(80 * kMs);
  for (int period = 0; period < 4; ++period) {
    const TestNetwork::Figures figures = network.run(200 * kMs);
    EXPECT_GT(figures.shares[1], 0.85) << period;
    EXPECT_LT(figures.mean_queue, 600 * kUs) << period;
  }
}

/// The parameter says whether the links have one receiver. Otherwise they have one sender.
class SharedBottleneckTest : public ::testing::TestWithParam<bool> {
 protected:
  /// Starts the links one after the other, so that the later ones never see an empty queue.
  static void expect_short_queue_and_equal_shares(std::uint32_t links, const TestPath& path,
                                                  Nanos within, Nanos queue) {
    TestNetwork network(links + 1, path);
    for (std::uint32_t i = 1; i <= links; ++i) {
      network.saturate(GetParam() ? i : 0, TestNetwork::address(GetParam() ? 0 : i));
      network.run(20 * kMs);
    }
    network.run(within);
    const TestNetwork::Figures figures = network.run(300 * kMs);
    EXPECT_LT(figures.mean_queue, queue);
    for (std::uint32_t i = 1; i <= links; ++i) {
      EXPECT_GT((GetParam() ? figures.shares_by_sender : figures.shares)[i], 0.6 / links) << i;
    }
  }
};

TEST_P(SharedBottleneckTest, SecondLinkGetsItsShare) {
  expect_short_queue_and_equal_shares(2, {.delay = 500 * kUs}, 400 * kMs, 450 * kUs);
}

// Five windows of the least size, 16 packets, make a queue of 1.1 ms.
TEST_P(SharedBottleneckTest, LinksDoNotTakeEachOthersQueueForALongerPath) {
  expect_short_queue_and_equal_shares(5, {.megabits = 500, .delay = 400 * kUs}, 700 * kMs,
                                      1'300 * kUs);
}

INSTANTIATE_TEST_SUITE_P(OneReceiverOrOneSender, SharedBottleneckTest, ::testing::Bool());

}  // namespace
}  // namespace annulus::dataplane::links
