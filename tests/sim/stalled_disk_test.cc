// A disk whose writes never complete must not stop a cluster in which a majority is healthy.
#include <gtest/gtest.h>

#include <string>

#include "consensus/proposer/order_watch.h"
#include "tests/sim/cluster/testbed.h"

namespace annulus::sim {
namespace {

constexpr Nanos kForEver = 3'600 * kSecond;
/// One command at a time takes an instance each, and an acceptor has 2,048 in memory.
constexpr std::uint64_t kMoreThanMemoryHolds = 2'500;
constexpr std::uint32_t kLargeLogBlocks = 32'768;

void set_disk_latency(Testbed& bed, std::uint32_t host, Nanos latency) {
  bed.platter(host)->quality = {.latency_min = latency, .latency_max = latency};
}

void start_writing(Testbed& bed, std::uint32_t value_bytes = 16) {
  bed.start(0, {.value_bytes = value_bytes, .keys = 8, .outstanding_max = 1});
  bed.run_for(10 * kMillisecond);
}

/// The limit is a proxy's deadline for a single command. No command may time out.
void expect_answers(Testbed& bed, std::uint64_t count) {
  const LoadClient& client = bed.client(0);
  const std::uint64_t wanted = client.answered() + count;
  EXPECT_TRUE(bed.run_until([&] { return client.answered() >= wanted; }, 5 * kSecond))
      << wanted - client.answered() << " answers are missing";
  EXPECT_LE(client.submitted(), client.answered() + 1);
  EXPECT_EQ(bed.failure(), "");
}

TEST(StalledDisk, TheCoordinatorYieldsAndReportsItsDisk) {
  Testbed bed({.clients = 1, .log_blocks = kLargeLogBlocks});
  start_writing(bed);
  set_disk_latency(bed, Testbed::kCoordinator, kForEver);
  expect_answers(bed, kMoreThanMemoryHolds);
  EXPECT_TRUE(bed.acceptor(Testbed::kCoordinator).coordinator().term().idle());
  bed.crash(Testbed::kFirstClient);
  bed.run_for(3 * kSecond);
  EXPECT_GE(bed.counter(Testbed::kCoordinator, "order", "log_stalled_seconds"), 3U);
  EXPECT_EQ(bed.counter(Testbed::kSpare, "order", "log_stalled_seconds"), 0U);
}

TEST(StalledDisk, TheRingGoesAroundAnotherAcceptor) {
  for (const std::uint32_t host : {Testbed::kCoordinator + 1, Testbed::kSpare}) {
    SCOPED_TRACE("host " + std::to_string(host));
    Testbed bed({.clients = 1, .log_blocks = kLargeLogBlocks});
    start_writing(bed);
    set_disk_latency(bed, host, kForEver);
    expect_answers(bed, kMoreThanMemoryHolds);
    EXPECT_TRUE(bed.acceptor(Testbed::kCoordinator).coordinator().term().active());
  }
}

/// The logs fill up, so the replica must be retired, which is a change of members.
TEST(StalledDisk, TheCoordinatorAndAReplicaMayShareIt) {
  Testbed bed({.clients = 1, .log_blocks = 2'048});
  start_writing(bed, 8'000);
  set_disk_latency(bed, Testbed::kCoordinator, kForEver);
  set_disk_latency(bed, Testbed::kFirstReplica, kForEver);
  expect_answers(bed, kMoreThanMemoryHolds);
}

/// Its log has every accepted value, and stalls on the new configuration.
TEST(StalledDisk, TheCoordinatorYieldsDuringAChangeOfMembers) {
  Testbed bed({.clients = 1, .log_blocks = 2'048});
  start_writing(bed, 8'000);
  set_disk_latency(bed, Testbed::kFirstReplica, kForEver);
  const consensus::Acceptor& acceptor = bed.acceptor(Testbed::kCoordinator).acceptor();
  bed.platter(Testbed::kCoordinator)->on_write = [&](SimDisk&, const recovery::Transfer&,
                                                     WriteMoment) {
    if (acceptor.window().chosen_configuration() != nullptr) {
      set_disk_latency(bed, Testbed::kCoordinator, kForEver);
    }
  };
  expect_answers(bed, kMoreThanMemoryHolds);
  EXPECT_LT(bed.acceptor(Testbed::kCoordinator).epoch(), bed.acceptor(Testbed::kSpare).epoch());
}

TEST(StalledDisk, TheAcceptorVotesAgainWhenItsDiskIsBack) {
  Testbed bed({.clients = 1, .log_blocks = kLargeLogBlocks});
  start_writing(bed);
  set_disk_latency(bed, Testbed::kCoordinator, kSecond);
  expect_answers(bed, 100);
  bed.platter(Testbed::kCoordinator)->quality = {};
  expect_answers(bed, kMoreThanMemoryHolds);
  bed.stop_node(Testbed::kSpare);
  expect_answers(bed, 100);
}

TEST(StalledDisk, NobodyIsElectedIfAllDisksAreSlow) {
  Testbed bed({.clients = 1, .log_blocks = kLargeLogBlocks});
  start_writing(bed);
  for (std::uint32_t host = 0; host < Testbed::kFirstReplica; ++host) {
    set_disk_latency(bed, host, (host == Testbed::kCoordinator ? 800 : 700) * kMillisecond);
  }
  expect_answers(bed, 3);
  EXPECT_EQ(bed.counter(Testbed::kCoordinator, "coordinator", "resigned"), 0U);
}

/// The election takes longer than a proxy tolerates the lack of a coordinator.
TEST(StalledDisk, AFailoverOnSlowDisksTakesOneElectionAndProxiesStayReady) {
  Testbed bed({.clients = 1, .log_blocks = kLargeLogBlocks});
  const consensus::OrderWatch& watch = bed.client(0).client().order_watch();
  start_writing(bed);
  for (std::uint32_t host = 0; host < Testbed::kFirstReplica; ++host) {
    set_disk_latency(bed, host, 300 * kMillisecond);
  }
  expect_answers(bed, 2);
  bed.crash(Testbed::kCoordinator);
  const std::uint64_t wanted = bed.client(0).answered() + 2;
  const auto is_working = [&] { return watch.state() == consensus::OrderState::kWorking; };
  EXPECT_TRUE(bed.run_until([&] { return bed.client(0).answered() >= wanted || !is_working(); },
                            4 * kSecond));
  EXPECT_TRUE(is_working());
  EXPECT_EQ(bed.counter(1, "election", "started") + bed.counter(2, "election", "started"), 1U);
}

}  // namespace
}  // namespace annulus::sim
