// A follower that restarts, loses its disk or has a slow link must not hold the clients up. The
// cluster has three acceptors with logs and two or three replicas, and runs at half of its peak
// load. The follower is the spare acceptor with the replica that it feeds.
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <map>
#include <vector>

#include "tests/sim/cluster/testbed.h"

namespace annulus::sim {
namespace {

class FollowerBed {
 public:
  static constexpr std::uint32_t kWriters = 2;
  static constexpr std::uint32_t kMegabits = 1'000;
  static constexpr std::uint32_t kReplica = Testbed::kLastReplica;
  static constexpr std::uint32_t kAcceptor = Testbed::kSpare;

  explicit FollowerBed(consensus::Dissemination dissemination, std::uint32_t replicas = 3)
      : bed_(options(dissemination, replicas)) {
    bed_.world().set_disk_pause_max(50 * kMicrosecond);
    for (const std::uint32_t host : bed_.nodes()) bed_.platter(host)->quality = kDisk;
  }

  /// The writes per second that the cluster answers when it is offered far more.
  double measure_peak() {
    start_writers(0);
    bed_.run_for(100 * kMillisecond);
    const std::uint64_t before = answered();
    bed_.run_for(kSecond / 5);
    return 5.0 * static_cast<double>(answered() - before);
  }

  /// Stores a state, starts the load, and returns the p99 of the undisturbed cluster.
  Nanos warm_up(double per_second) {
    bed_.start(kWriters, {.value_bytes = 30'000,
                          .keys = kStoredValues,
                          .commands = kStoredValues,
                          .outstanding_max = 8});
    EXPECT_TRUE(bed_.run_until([&] { return bed_.client(kWriters).done(); }, 10 * kSecond));
    start_writers(per_second);
    bed_.run_for(100 * kMillisecond);
    const Nanos from = bed_.now();
    bed_.run_for(kSecond / 2);
    return p99_since(from);
  }

  void restart(bool loses_disk) {
    for (const std::uint32_t host : {kAcceptor, kReplica}) {
      bed_.stop_node(host);
      if (loses_disk) bed_.platter(host) = nullptr;
    }
    bed_.run_for(kSecond / 2);
    bed_.start_node(kAcceptor, loses_disk ? 77 : 0);
    bed_.start_node(kReplica);
    for (const std::uint32_t host : {kAcceptor, kReplica}) bed_.platter(host)->quality = kDisk;
  }

  void set_link(std::uint32_t megabits) {
    for (const std::uint32_t host : {kAcceptor, kReplica}) {
      bed_.network().host(host).megabits_per_second = megabits;
    }
  }

  bool catches_up() {
    for (const Nanos end = bed_.now() + 6 * kSecond; bed_.now() < end;) {
      bed_.run_for(50 * kMillisecond);
      const std::uint64_t decided = figure(Testbed::kCoordinator, "decided_instance");
      if (figure(kReplica, "recovering") == 0 &&
          figure(kReplica, "delivered_instance") + kNear > decided &&
          figure(kAcceptor, "decided_instance") + kNear > decided) {
        return true;
      }
    }
    return false;
  }

  bool is_passed_by_the_logs() {
    for (const Nanos end = bed_.now() + 6 * kSecond; bed_.now() < end;) {
      bed_.run_for(50 * kMillisecond);
      if (bed_.counter(kReplica, "state_receiver", "begun") != 0) return true;
    }
    return false;
  }

  /// It counts the writes that were due from `from` until now, and those that still wait, too.
  Nanos p99_since(Nanos from) {
    const Nanos to = bed_.now();
    bed_.run_for(20 * kMillisecond);
    std::vector<Nanos> all;
    for (std::uint32_t i = 0; i < kWriters; ++i) {
      const std::vector<Nanos> some = bed_.client(i).latencies(from, to, bed_.now());
      all.insert(all.end(), some.begin(), some.end());
      EXPECT_EQ(bed_.client(i).wrong(), 0U);
    }
    EXPECT_EQ(bed_.failure(), "");
    std::ranges::sort(all);
    return all[all.size() * 99 / 100];
  }

  std::uint64_t figure(std::uint32_t host, const char* name) {
    return bed_.counter(host, "order", name);
  }
  Testbed& bed() { return bed_; }

 private:
  static constexpr DiskQuality kDisk{.flush = 500 * kMicrosecond};
  static constexpr std::uint32_t kStoredValues = 800;
  static constexpr std::uint64_t kNear = 256;  // instances

  static TestbedOptions options(consensus::Dissemination dissemination, std::uint32_t replicas) {
    TestbedOptions made{.clients = kWriters + 1,
                        .megabits_per_second = kMegabits,
                        .dissemination = dissemination,
                        .round_trip = 100 * kMicrosecond,
                        .replicas = replicas,
                        .log_blocks = 32'768,
                        .has_feeds = true};
    // The state is small, so the room for commands that wait for a load is small too.
    made.recovery.transfer.waiting_bytes = 4U << 20U;
    return made;
  }
  void start_writers(double per_second) {
    for (std::uint32_t i = 0; i < kWriters; ++i) {
      bed_.start(i, {.value_bytes = 4'096, .per_second = per_second / kWriters});
    }
  }
  std::uint64_t answered() {
    std::uint64_t sum = 0;
    for (std::uint32_t i = 0; i < kWriters; ++i) sum += bed_.client(i).answered();
    return sum;
  }

  Testbed bed_;
};

class LaggingFollower : public testing::TestWithParam<consensus::Dissemination> {
 protected:
  void SetUp() override {
    static std::map<consensus::Dissemination, double> peaks;
    double& peak = peaks[GetParam()];
    if (peak == 0) peak = FollowerBed(GetParam()).measure_peak();
    calm_ = cluster_.warm_up(peak / 2);
    trouble_at_ = cluster_.bed().now();
    std::printf("  half of the peak is %.0f writes a second\n", peak / 2);
  }
  /// The p99 covers the whole trouble, and at least two seconds. The crash of a server and the
  /// replacement of its acceptor each delay the writes of a few milliseconds.
  void expect_p99_at_most_doubled() {
    cluster_.bed().run_for(trouble_at_ + 2 * kSecond - cluster_.bed().now());
    const Nanos duration = cluster_.bed().now() - trouble_at_;
    const Nanos p99 = cluster_.p99_since(trouble_at_);
    std::printf("  p99 over %.2f s: %.2f ms, and %.2f ms undisturbed\n",
                static_cast<double>(duration) / kSecond, static_cast<double>(p99) / kMillisecond,
                static_cast<double>(calm_) / kMillisecond);
    EXPECT_LE(p99, 2 * calm_);
    if (std::getenv("ANNULUS_COUNTERS") != nullptr) {
      std::fputs(cluster_.bed().describe_counters().c_str(), stdout);
    }
  }

  FollowerBed cluster_{GetParam()};
  Nanos calm_ = 0;
  Nanos trouble_at_ = 0;
};

TEST_P(LaggingFollower, Restarts) {
  cluster_.restart(false);
  EXPECT_TRUE(cluster_.catches_up());
  expect_p99_at_most_doubled();
}

TEST_P(LaggingFollower, LosesItsDisk) {
  cluster_.restart(true);
  EXPECT_TRUE(cluster_.catches_up());
  expect_p99_at_most_doubled();
}

TEST_P(LaggingFollower, HasASlowLink) {
  cluster_.set_link(FollowerBed::kMegabits / 20);
  EXPECT_TRUE(cluster_.is_passed_by_the_logs());
  cluster_.bed().run_for(kSecond / 2);
  expect_p99_at_most_doubled();
  EXPECT_EQ(cluster_.figure(FollowerBed::kReplica, "falling_behind"), 1U);
}

TEST(TwoReplicas, TheOrderDoesNotWaitForTheOneThatLoadsSlowly) {
  FollowerBed cluster(consensus::Dissemination::kFanout, 2);
  Testbed& bed = cluster.bed();
  const Nanos calm = cluster.warm_up(5'000);
  bed.stop_node(FollowerBed::kReplica);
  bed.platter(FollowerBed::kReplica)->quality = {.latency_min = 4 * kMillisecond,
                                                 .latency_max = 4 * kMillisecond};
  bed.start_node(FollowerBed::kReplica);
  bed.run_for(20 * kMillisecond);
  const Nanos restarted_at = bed.now();
  bed.run_for(kSecond / 2);
  EXPECT_EQ(cluster.figure(FollowerBed::kReplica, "recovering"), 1U);
  EXPECT_TRUE(cluster.catches_up());
  EXPECT_LE(cluster.p99_since(restarted_at), 2 * calm);
  EXPECT_EQ(bed.counter(Testbed::kCoordinator, "coordinator", "recovery_awaited"), 0U);
  EXPECT_EQ(bed.counter(Testbed::kCoordinator, "coordinator", "log_paced"), 0U);
}

INSTANTIATE_TEST_SUITE_P(, LaggingFollower,
                         testing::Values(consensus::Dissemination::kMulticast,
                                         consensus::Dissemination::kFanout),
                         [](const auto& each) { return each.index == 0 ? "Multicast" : "Fanout"; });

}  // namespace
}  // namespace annulus::sim
