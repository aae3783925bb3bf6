// Standbys behind a long round trip: the first site never notices them, and they end with its state
// after any faults.
#include <gtest/gtest.h>

#include <algorithm>

#include "node/simulation/world/rng.h"
#include "tests/sim/cluster/testbed.h"

namespace annulus::sim {
namespace {

constexpr Nanos kToSecondSite = 50 * kMillisecond;
/// With one client, the standbys have the hosts after its own.
constexpr std::uint32_t kStandbyHost = Testbed::kFirstClient + 1;
constexpr std::uint32_t kOtherStandbyHost = kStandbyHost + 1;

TestbedOptions two_sites(std::uint32_t standbys, Nanos round_trip = kToSecondSite) {
  return {.clients = 1,
          .dissemination = consensus::Dissemination::kFanout,
          .replicas = 2 + standbys,
          .log_blocks = 4'096,
          .level = consensus::kNewestLevel,
          .standbys = standbys,
          .standby_round_trip = round_trip};
}

void separate(Testbed& bed, std::uint32_t standby) {
  for (std::uint32_t host = 0; host < Testbed::kFirstClient; ++host) {
    bed.cut(host, standby);
    bed.cut(standby, host);
  }
}

void expect_same_state(Testbed& bed, std::uint32_t host, std::uint32_t model) {
  const auto is_level = [&] {
    return bed.holds_state(host) && bed.learner(host).learner().delivered_below() ==
                                        bed.learner(model).learner().delivered_below();
  };
  ASSERT_TRUE(bed.run_until(is_level, 20 * kSecond)) << bed.describe_counters();
  bed.run_for(200 * kMillisecond);
  EXPECT_EQ(bed.state_hash(host), bed.state_hash(model));
  EXPECT_EQ(bed.counter(host, "comparison", "mismatches"), 0U);
  EXPECT_EQ(bed.counter(host, "node", "replies_sent"), 0U);
  EXPECT_EQ(bed.failure(), "");
}

TEST(Standby, FollowsMoreInstancesThanAWindowInARoundTrip) {
  TestbedOptions options = two_sites(1, 200 * kMillisecond);
  options.log_blocks = 32'768;
  Testbed bed(options);
  bed.network().host(kStandbyHost).receive_frames = 2'048;
  bed.restart_replica(kStandbyHost);
  for (std::uint32_t host = 0; host < Testbed::kFirstReplica; ++host) {
    bed.platter(host)->quality = {.latency_min = 10 * kMicrosecond,
                                  .latency_max = 10 * kMicrosecond};
  }
  bed.run_for(kSecond);
  const Nanos began = bed.now();
  bed.start(0, {.value_bytes = 16, .commands = 18'000, .per_second = 6'000});
  ASSERT_TRUE(bed.run_until([&] { return bed.client(0).done(); }, 3'010 * kMillisecond));
  EXPECT_GT(raw(bed.learner(Testbed::kFirstReplica).learner().delivered_below()), 17'000U);
  EXPECT_LT(bed.counter(kStandbyHost, "standby", "lag_ms"), 250U);
  EXPECT_LT(std::ranges::max(bed.client(0).latencies(began, bed.now(), bed.now())),
            5 * kMillisecond);
  expect_same_state(bed, kStandbyHost, Testbed::kFirstReplica);
  EXPECT_EQ(bed.counter(kStandbyHost, "state_receiver", "begun"), 0U);
}

TEST(Standby, HoldsNoLogBackAndCatchesUpByStateTransfer) {
  Testbed bed(two_sites(1));
  bed.start(0, {.value_bytes = 8'192, .keys = 64, .commands = 2'000, .per_second = 500});
  bed.run_for(kSecond);
  separate(bed, kStandbyHost);
  ASSERT_TRUE(bed.run_until([&] { return bed.client(0).done(); }, 3'100 * kMillisecond));
  EXPECT_GT(bed.counter(kStandbyHost, "standby", "lag_ms"), 2'900U);
  bed.mend_cuts();
  expect_same_state(bed, kStandbyHost, Testbed::kFirstReplica);
  EXPECT_EQ(bed.counter(kStandbyHost, "state_receiver", "installed"), 1U);
  ASSERT_TRUE(bed.run_until([&] { return bed.counter(kStandbyHost, "comparison", "matches") != 0; },
                            5 * kSecond));
  EXPECT_EQ(bed.counter(Testbed::kCoordinator, "node", "drop_unknown_peer"), 0U);
}

/// Writes `keys` values of 8 KiB while the standby is down, so that it has to fetch them.
void fill_without_standby(Testbed& bed, std::uint32_t keys) {
  bed.stop_node(kStandbyHost);
  bed.start(0, {.value_bytes = 8'192, .keys = keys, .commands = keys});
  ASSERT_TRUE(bed.run_until([&] { return bed.client(0).done(); }, 20 * kSecond));
  bed.restart_client(0);
  bed.run_for(100 * kMillisecond);
  bed.network().host(kStandbyHost).receive_frames = 2'048;
  bed.start_node(kStandbyHost);
}

TEST(Standby, FetchesManyClassesInEachRoundTripDespiteLossAndReordering) {
  for (const std::uint32_t loss_ppm : {0, 2'000}) {
    SCOPED_TRACE(loss_ppm);
    TestbedOptions options = two_sites(1);
    options.standby_reorder_ppm = loss_ppm;
    Testbed bed(options);
    fill_without_standby(bed, 4'096);
    bed.set_loss(loss_ppm);
    bed.start(0, {.value_bytes = 100, .commands = 100, .per_second = 50});
    const Nanos began = bed.now();
    ASSERT_TRUE(
        bed.run_until([&] { return bed.counter(kStandbyHost, "state_receiver", "installed") == 1; },
                      20 * kSecond));
    // The 256 classes would need over 80 round trips if three of them were read at a time.
    EXPECT_LT(bed.now() - began, 50 * kToSecondSite);
    EXPECT_EQ(bed.counter(kStandbyHost, "state_receiver", "chunks_pulled_again"), 0U);
    ASSERT_TRUE(bed.run_until([&] { return bed.client(0).done(); }, 2'100 * kMillisecond));
    expect_same_state(bed, kStandbyHost, Testbed::kFirstReplica);
  }
}

TEST(Standby, KeepsWhatItHasFetchedWhenTheWritesOutgrowTheLogs) {
  constexpr std::uint64_t kStateBytes = 32U << 20U;
  TestbedOptions options = two_sites(1);
  options.log_blocks = 1'024;
  options.standby_reorder_ppm = 100;
  options.recovery.transfer.bytes_per_ms = 4'000;
  Testbed bed(options);
  fill_without_standby(bed, kStateBytes / 8'192);
  bed.set_loss(1'000);
  const auto fetched = [&] { return bed.counter(kStandbyHost, "loader", "bytes_from_peers"); };
  ASSERT_TRUE(bed.run_until([&] { return fetched() > kStateBytes / 2; }, 20 * kSecond));
  for (std::uint32_t host = 0; host < Testbed::kFirstReplica; ++host) bed.cut(host, kStandbyHost);
  bed.start(0, {.value_bytes = 8'192, .keys = 512, .commands = 512});
  ASSERT_TRUE(bed.run_until([&] { return bed.client(0).done(); }, kSecond));
  bed.mend_cuts();
  expect_same_state(bed, kStandbyHost, Testbed::kFirstReplica);
  EXPECT_EQ(bed.counter(kStandbyHost, "state_receiver", "installed"), 2U);
  EXPECT_LT(fetched(), kStateBytes * 5 / 4);
}

TEST(Standby, FeedCarriesSeveralThousandPacketsInARoundTrip) {
  TestbedOptions options = two_sites(1);
  options.log_blocks = 65'536;
  options.standby_reorder_ppm = 100;
  Testbed bed(options);
  bed.network().host(kStandbyHost).receive_frames = 2'048;
  bed.restart_replica(kStandbyHost);
  bed.run_for(kSecond);
  bed.set_loss(100);
  // These 60 MB/s are 2,200 packets in a round trip.
  bed.start(0, {.value_bytes = 20'000, .keys = 64, .commands = 12'000, .per_second = 3'000});
  ASSERT_TRUE(bed.run_until([&] { return bed.client(0).done(); }, 4'100 * kMillisecond));
  EXPECT_LT(bed.counter(kStandbyHost, "standby", "lag_ms"), 250U);
  expect_same_state(bed, kStandbyHost, Testbed::kFirstReplica);
  EXPECT_EQ(bed.counter(kStandbyHost, "state_receiver", "begun"), 0U);
}

TEST(Standby, StandbysEndAtOneInstanceAndStoreItWhenTheFirstSiteIsGone) {
  Testbed bed(two_sites(2));
  bed.start(0, {.value_bytes = 100, .per_second = 500});
  bed.run_for(kSecond);
  separate(bed, kStandbyHost);
  bed.run_for(300 * kMillisecond);
  const std::uint64_t decided =
      raw(bed.acceptor(Testbed::kCoordinator).acceptor().window().chosen_below());
  bed.run_for(100 * kMillisecond);
  for (std::uint32_t host = 0; host <= Testbed::kFirstClient; ++host) bed.crash(host);
  bed.run_for(3 * kSecond);
  for (const std::uint32_t host : {kStandbyHost, kOtherStandbyHost}) bed.stop_node(host);
  for (const std::uint32_t host : {kStandbyHost, kOtherStandbyHost}) bed.start_node(host);
  expect_same_state(bed, kStandbyHost, kOtherStandbyHost);
  EXPECT_GE(raw(bed.learner(kStandbyHost).learner().delivered_below()), decided);
}

TEST(Standby, EndsWithTheSameStateAfterRandomFaults) {
  for (std::uint64_t seed = 1; seed <= 4; ++seed) {
    SCOPED_TRACE(seed);
    Rng rng(seed);
    TestbedOptions options = two_sites(2, rng.between(1, 150) * kMillisecond);
    options.seed = seed;
    options.log_blocks = 512;
    Testbed bed(options);
    const std::vector<std::uint32_t> nodes = bed.nodes();
    bed.start(0, {.value_bytes = seed % 2 == 0 ? 64U : 3'000U,
                  .keys = 64,
                  .commands = 1'200,
                  .per_second = 150});
    while (!bed.client(0).done()) {
      const std::uint32_t host = nodes[rng.next() % nodes.size()];
      const bool crashes = rng.next() % 2 == 0;
      bed.set_loss(rng.next() % 3 == 0 ? 10'000 : 0);
      crashes ? bed.stop_node(host) : separate(bed, kStandbyHost + rng.next() % 2);
      bed.run_for(rng.between(10, 1'500) * kMillisecond);
      crashes ? bed.start_node(host) : bed.mend_cuts();
      bed.run_for(rng.between(10, 1'000) * kMillisecond);
    }
    EXPECT_EQ(bed.client(0).wrong(), 0U);
    bed.run_for(kSecond);
    for (const std::uint32_t host : {kStandbyHost, kOtherStandbyHost}) {
      expect_same_state(bed, host, Testbed::kFirstReplica);
    }
  }
}

}  // namespace
}  // namespace annulus::sim
