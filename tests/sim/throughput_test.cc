// The throughput gates: what a cluster achieves on a simulated network of 10 Gbit/s with multicast,
// an MTU of 1,500 and queues of 128 frames. Each test prints its figures beside their limits. With
// ANNULUS_COUNTERS=1 in the environment, each run also prints its course and its counters.
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <numeric>

#include "tests/sim/cluster/testbed.h"

namespace annulus::sim {
namespace {

constexpr double kLinkBytesPerSecond = 10e9 / 8;
constexpr std::uint32_t kUpdateBytes = 1'024;
/// Updates per second whose values alone would fill the coordinator's link.
constexpr double kSaturatingLoad = kLinkBytesPerSecond / kUpdateBytes;
constexpr std::uint32_t kProposers = 4;
constexpr Nanos kWarmUp = 10 * kMillisecond;
constexpr Nanos kMeasured = 40 * kMillisecond;
constexpr Nanos kSample = 5 * kMillisecond;

bool verbose() { return std::getenv("ANNULUS_COUNTERS") != nullptr; }

void expect_at_least(const std::string& what, double figure, double limit) {
  std::printf("  %-66s %7.3f  (at least %g)\n", what.c_str(), figure, limit);
  EXPECT_TRUE(figure >= limit) << what;
}

void expect_at_most(const std::string& what, double figure, double limit) {
  std::printf("  %-66s %7.3f  (at most %g)\n", what.c_str(), figure, limit);
  EXPECT_TRUE(figure <= limit) << what;
}

double ratio(auto part, auto whole) {
  return static_cast<double>(part) / static_cast<double>(whole);
}

void finish(Testbed& bed) {
  for (std::uint32_t i = 0; i < bed.clients(); ++i) {
    EXPECT_EQ(bed.client(i).wrong(), 0u) << "wrong replies to client " << i;
  }
  if (verbose()) std::fputs(bed.describe_counters().c_str(), stdout);
}

/// The first `proposers` clients together offer `load` times the saturating load.
void start_updates(Testbed& bed, std::uint32_t proposers = kProposers, double load = 2) {
  for (std::uint32_t i = 0; i < proposers; ++i) {
    bed.start(i, {.value_bytes = kUpdateBytes, .per_second = load * kSaturatingLoad / proposers});
  }
}

struct Throughput {
  double link_share = 0;   // the values of answered updates, as a share of the coordinator's link
  double least_share = 0;  // what the worst served proposer got, as a share of the average
};

Throughput measure(Testbed& bed, std::uint32_t proposers = kProposers, Nanos period = kMeasured) {
  std::vector<std::uint64_t> before(proposers);
  std::vector<std::uint64_t> answered(proposers);
  for (std::uint32_t i = 0; i < proposers; ++i) before[i] = bed.client(i).answered();
  const auto link_share = [](std::uint64_t updates, Nanos time) {
    return ratio(updates, time) * kSecond / kSaturatingLoad;
  };
  const Nanos begin = bed.now();
  std::uint64_t total = 0;
  while (bed.now() < begin + period) {
    const Nanos sample_begin = bed.now();
    bed.run_for(kSample);
    for (std::uint32_t i = 0; i < proposers; ++i) {
      answered[i] = bed.client(i).answered() - before[i];
    }
    const std::uint64_t sum = std::reduce(answered.begin(), answered.end());
    if (verbose()) {
      std::printf("at %.0f ms: %.3f of the link\n", ratio(bed.now(), kMillisecond),
                  link_share(sum - total, bed.now() - sample_begin));
    }
    total = sum;
  }
  finish(bed);
  return {link_share(total, bed.now() - begin),
          total == 0 ? 0 : ratio(std::ranges::min(answered) * proposers, total)};
}

/// The throughput that gates 2 and 3 compare with.
double undisturbed() {
  static const double share = [] {
    Testbed bed({});
    start_updates(bed);
    bed.run_for(kWarmUp);
    return measure(bed).link_share;
  }();
  return share;
}

void expect_share_of_undisturbed(const std::string& what, double link_share, double limit) {
  // A ratio to a cluster that has collapsed anyway would mean nothing.
  EXPECT_GE(undisturbed(), 0.9 * 0.7) << "the undisturbed cluster misses the first gate";
  std::printf("  %.3f of the link, and %.3f undisturbed\n", link_share, undisturbed());
  expect_at_least(what + ": share of the undisturbed throughput", link_share / undisturbed(),
                  limit);
}

// Gate 1: overload and many proposers.

TEST(Overload, PayloadFillsTheCoordinatorsLinkAndIsSharedFairly) {
  std::vector<std::pair<std::string, Throughput>> runs;
  double peak = 0;
  for (const std::uint32_t proposers : {1, 2, 8, 32}) {
    for (const int load : {1, 4, 50}) {
      const std::string name = std::to_string(proposers) + " proposers, " + std::to_string(load) +
                               " times the saturating load";
      if (verbose()) std::printf("%s\n", name.c_str());
      Testbed bed({.clients = proposers});
      start_updates(bed, proposers, load);
      bed.run_for(kWarmUp);
      // The clients' windows hold up to 100 ms of the link's time. Timers that such a queue sets
      // off must fall into the measured period.
      const Nanos period = load == 50 && proposers >= 8 ? 4 * kMeasured : kMeasured;
      runs.emplace_back(name, measure(bed, proposers, period));
      peak = std::max(peak, runs.back().second.link_share);
    }
  }
  expect_at_least("peak share of the coordinator's link", peak, 0.7);
  for (const auto& [name, run] : runs) {
    expect_at_least(name + ": share of the peak", run.link_share / peak, 0.9);
    expect_at_least(name + ": least fair share", run.least_share, 0.5);
  }
}

TEST(Overload, CopiesForEachReceiverDoNotOverflowTheTransmitQueue) {
  Testbed bed({.dissemination = consensus::Dissemination::kFanout});
  bed.network().host(Testbed::kCoordinator).transmit_frames = 8;
  start_updates(bed);
  bed.run_for(kWarmUp);
  // The coordinator's link carries four copies of each value.
  expect_at_least("share of the link without multicast", measure(bed).link_share, 0.7 / 4);
  EXPECT_EQ(bed.network().count(NetworkEvent::kTransmitQueueFull), 0u);
}

// Gate 2: loss.

void expect_throughput_under_loss(const std::string& what, std::uint32_t loss_ppm, double limit) {
  Testbed bed({});
  bed.set_loss(loss_ppm);
  start_updates(bed);
  bed.run_for(kWarmUp);
  expect_share_of_undisturbed(what, measure(bed).link_share, limit);
}

TEST(Loss, OnePacketInAThousand) { expect_throughput_under_loss("0.1 % loss", 1'000, 0.9); }
TEST(Loss, OnePacketInAHundred) { expect_throughput_under_loss("1 % loss", 10'000, 0.7); }
TEST(Loss, OnePacketInTwenty) { expect_throughput_under_loss("5 % loss", 50'000, 0.3); }

dataplane::Histogram::Snapshot lone_command_latency(std::uint32_t loss_ppm, const Load& load) {
  Testbed bed({.clients = 1});
  bed.set_loss(loss_ppm);
  bed.start(0, load);
  bed.run_until([&] { return bed.client(0).done(); }, 60 * kSecond);
  EXPECT_EQ(bed.client(0).answered(), load.commands);
  finish(bed);
  return bed.client(0).client().latency().snapshot();
}

void expect_lone_command_latency(const Load& load) {
  const std::uint64_t lossless = lone_command_latency(0, load).at(0.5);
  const std::uint64_t lossy = lone_command_latency(10'000, load).at(0.99);
  std::printf("  lossless median %.1f us, p99 at 1 %% loss %.1f us\n",
              ratio(lossless, kMicrosecond), ratio(lossy, kMicrosecond));
  expect_at_most("p99 at 1 % loss, in lossless latencies", ratio(lossy, lossless), 10);
}

TEST(Loss, OneCommandAtATime) {
  expect_lone_command_latency({.commands = 3'000, .outstanding_max = 1});
}

// No later command reveals the loss here.
TEST(Loss, OneCommandInAnIdleCluster) {
  expect_lone_command_latency({.commands = 3'000, .per_second = 500, .outstanding_max = 1});
}

// Gate 3: one member or client in trouble. The trouble begins under load, before the warm-up.

void expect_throughput_despite(const std::string& what,
                               const std::function<void(Testbed&)>& trouble,
                               const TestbedOptions& options = {}) {
  Testbed bed(options);
  start_updates(bed);
  bed.run_for(kSample);
  ASSERT_EQ(bed.learner(Testbed::kLastReplica).is_fed(), options.has_feeds);
  trouble(bed);
  bed.run_for(kWarmUp);
  expect_share_of_undisturbed(what, measure(bed).link_share, 0.7);
}

TEST(Trouble, DeadFirstReplica) {
  expect_throughput_despite("dead replica",
                            [](Testbed& bed) { bed.crash(Testbed::kFirstReplica); });
}

TEST(Trouble, DeadLastReplica) {
  expect_throughput_despite("dead replica", [](Testbed& bed) { bed.crash(Testbed::kLastReplica); });
}

TEST(Trouble, DeadSpare) {
  expect_throughput_despite("dead spare", [](Testbed& bed) { bed.crash(Testbed::kSpare); });
}

void slow_down_spare(Testbed& bed) {
  bed.network().host(Testbed::kSpare).megabits_per_second /= 10;
}

TEST(Trouble, SlowSpare) { expect_throughput_despite("spare ten times slower", slow_down_spare); }

TEST(Trouble, SlowSpareThatFeedsAReplica) {
  const auto slow_down = [](Testbed& bed) {
    slow_down_spare(bed);
    bed.run_for(3 * kWarmUp);  // The learner window hides a late replica at first.
    EXPECT_FALSE(bed.learner(Testbed::kLastReplica).is_fed());
  };
  expect_throughput_despite("feeding spare ten times slower", slow_down, {.has_feeds = true});
}

TEST(Trouble, DeadSpareThatFedAReplica) {
  const auto crash = [](Testbed& bed) {
    bed.crash(Testbed::kSpare);
    bed.run_for(2 * consensus::FeedWatch::kSlack);
    EXPECT_FALSE(bed.learner(Testbed::kLastReplica).is_fed());
  };
  expect_throughput_despite("dead feeding spare", crash, {.has_feeds = true});
}

// It may have been replaced, and its own heartbeats must not keep its replica from hearing that.
TEST(Trouble, ReplicaLeavesTheFeedOfACoordinatorThatIsCutOff) {
  Testbed bed({.has_feeds = true});
  const auto count_fed = [&] {
    return std::ranges::count_if(bed.replicas(),
                                 [&](std::uint32_t host) { return bed.learner(host).is_fed(); });
  };
  bed.crash(Testbed::kCoordinator);
  bed.run_for(2 * kSecond);
  ASSERT_EQ(count_fed(), 2);
  bed.cut(1, Testbed::kSpare);
  bed.cut(Testbed::kSpare, 1);
  bed.run_for(kSecond / 2);
  EXPECT_EQ(count_fed(), 0);
}

TEST(Trouble, ClientThatReadsNoReplies) {
  constexpr std::uint32_t kWriter = kProposers;
  constexpr std::uint32_t kDeaf = kProposers + 1;
  constexpr std::uint32_t kValueBytes = 32 * 1'024;
  Testbed bed({.clients = kProposers + 2});
  bed.start(kWriter, {.value_bytes = kValueBytes, .keys = 8, .commands = 8});
  ASSERT_TRUE(bed.run_until([&] { return bed.client(kWriter).done(); }, 10 * kSecond));
  // It still hears the coordinator, so its GETs are ordered. Each window of them asks for 100 MB.
  bed.cut(Testbed::kFirstReplica, Testbed::kFirstClient + kDeaf);
  bed.cut(Testbed::kLastReplica, Testbed::kFirstClient + kDeaf);
  start_updates(bed);
  bed.run_for(kSample);
  bed.start(kDeaf, {.reads = true,
                    .owner = kWriter,
                    .value_bytes = kValueBytes,
                    .keys = 8,
                    .deadline = 10 * kMillisecond});
  expect_share_of_undisturbed("client that reads no replies", measure(bed).link_share, 0.7);
  EXPECT_GE(bed.client(kDeaf).submitted(), 1'000u);
  EXPECT_EQ(bed.client(kDeaf).answered(), 0u);
}

TEST(Trouble, StateTransfer) {
  constexpr std::uint32_t kWriter = kProposers;
  // More instances than the acceptors retain, and more state than the link carries in the period.
  constexpr std::uint32_t kValues = 2'400;
  Testbed bed({.clients = kProposers + 1});
  bed.start(kWriter,
            {.value_bytes = 30'000, .keys = kValues, .commands = kValues, .outstanding_max = 1});
  ASSERT_TRUE(bed.run_until([&] { return bed.client(kWriter).done(); }, 10 * kSecond));
  bed.crash(Testbed::kLastReplica);
  bed.run_for(kSample);
  bed.restart_replica(Testbed::kLastReplica);
  const auto fetched = [&] {
    return bed.network().received_bytes(Testbed::kFirstReplica, Testbed::kLastReplica);
  };
  ASSERT_TRUE(bed.run_until([&] { return fetched() > 100'000; }, 10 * kSecond))
      << bed.describe_counters();
  start_updates(bed);
  bed.run_for(kWarmUp);
  const std::uint64_t before = fetched();
  expect_share_of_undisturbed("state transfer", measure(bed).link_share, 0.7);
  expect_at_least("MB of state fetched meanwhile", ratio(fetched() - before, 1e6), 0.5);
  EXPECT_FALSE(bed.holds_state(Testbed::kLastReplica)) << "the transfer ended too early";
}

/// A replica restarts without its state behind a link on which one frame takes longer than the
/// replica waits before it asks again. Repeated answers must not crowd out the others.
void expect_slow_recovery(const std::string& what, std::uint32_t values, std::uint32_t value_bytes,
                          std::initializer_list<std::uint32_t> speeds) {
  for (const std::uint32_t megabits : speeds) {
    Testbed bed({.clients = 1});
    bed.start(
        0, {.value_bytes = value_bytes, .keys = values, .commands = values, .outstanding_max = 1});
    ASSERT_TRUE(bed.run_until([&] { return bed.client(0).done(); }, 10 * kSecond));
    bed.network().host(Testbed::kLastReplica).megabits_per_second = megabits;
    bed.restart_replica(Testbed::kLastReplica);
    const Nanos begun = bed.now();
    const Nanos needed = Nanos{values} * value_bytes * 8 * kMicrosecond / megabits;
    const auto recovered = [&] {
      const consensus::LearnerNode& node = bed.learner(Testbed::kLastReplica);
      return bed.holds_state(Testbed::kLastReplica) &&
             raw(node.learner().delivered_below()) > values;
    };
    bed.run_until(recovered, 10 * needed);
    expect_at_least("share of " + std::to_string(megabits) + " Mbit/s that " + what + " uses",
                    ratio(static_cast<double>(needed), static_cast<double>(bed.now() - begun)),
                    0.5);
    ASSERT_FALSE(testing::Test::HasFailure()) << bed.describe_counters();
  }
}

TEST(Trouble, StateTransferOverASlowLink) {
  expect_slow_recovery("state transfer", 2'400, 2'000, {100, 10, 3});
}

TEST(Trouble, LogReplayOverASlowLink) {
  expect_slow_recovery("log replay", 150, 30'000, {100, 10});
}

// Gate 4: values of 1 MiB on slow and on long links.

constexpr std::uint32_t kLargeBytes = 1u << 20;
constexpr std::uint32_t kLargeKeys = 3;

/// Each client submits `commands` at once. A value has to be sent once for a GET and twice for a
/// SET: to the coordinator, and from there to the group. Everything else on the wire is overhead.
void expect_large_values(TestbedOptions options, bool reads, std::uint32_t clients,
                         std::uint32_t commands) {
  const std::string what = std::to_string(clients) + " clients with " + std::to_string(commands) +
                           (reads ? " GETs" : " SETs");
  const std::uint32_t writer = clients;
  options.clients = clients + 1;
  Testbed bed(options);
  Load load{.owner = writer, .value_bytes = kLargeBytes, .keys = kLargeKeys};
  if (reads) {
    load.commands = kLargeKeys;
    bed.start(writer, load);
    bed.run_until([&] { return bed.client(writer).done(); }, 10 * kSecond);
    ASSERT_EQ(bed.client(writer).answered(), kLargeKeys) << what << ": the values were not stored";
  }
  load.reads = reads;
  load.commands = commands;
  const std::uint64_t before = bed.network().wire_bytes();
  const Nanos begin = bed.now();
  for (std::uint32_t i = 0; i < clients; ++i) bed.start(i, load);
  std::uint64_t answered = 0;
  for (std::uint32_t i = 0; i < clients; ++i) {
    bed.run_until([&] { return bed.client(i).done(); }, 10 * kSecond);
    answered += bed.client(i).answered();
  }
  std::printf("  %s took %.1f ms\n", what.c_str(), ratio(bed.now() - begin, kMillisecond));
  bed.run_for(100 * kMillisecond);  // copies that are still queued count too
  finish(bed);
  const std::uint64_t necessary = std::uint64_t{kLargeBytes} * clients * commands * (reads ? 1 : 2);
  expect_at_least(what + ": share answered", ratio(answered, clients * commands), 1);
  expect_at_most(what + ": bytes sent per necessary byte",
                 ratio(bed.network().wire_bytes() - before, necessary), 1.3);
}

void expect_large_values(const TestbedOptions& options) {
  expect_large_values(options, false, 1, 1);
  expect_large_values(options, false, 4, 3);
  expect_large_values(options, true, 1, 1);
  expect_large_values(options, true, 8, 3);
}

TEST(LargeValues, At100Megabits) { expect_large_values({.megabits_per_second = 100}); }
TEST(LargeValues, WithALongRoundTrip) { expect_large_values({.round_trip = 2 * kMillisecond}); }
TEST(LargeValues, At100MegabitsWithALongRoundTrip) {
  expect_large_values({.megabits_per_second = 100, .round_trip = 2 * kMillisecond});
}

}  // namespace
}  // namespace annulus::sim
