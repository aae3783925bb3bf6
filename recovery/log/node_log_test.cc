// Whole rings whose acceptors are durable: what a node says and does not say while its log writes.
#include <gtest/gtest.h>

#include <cerrno>

#include "recovery/log/acceptor_log.h"
#include "tests/support/memory_disk.h"
#include "tests/support/ring_fixture.h"

namespace annulus::recovery {
namespace {

using consensus::Dissemination;
using support::LocalRing;
using support::up_to;

class DurableRingTest : public support::RingTest {
 protected:
  DurableRingTest() {
    start(Dissemination::kMulticast);
    for (std::uint32_t i = 0; i < LocalRing::kAcceptors; ++i) {
      new_log(i, i == 0 ? 100 : 4'096);  // the first coordinator's is full soon
      start_acceptor(i);
    }
    run(50);
    EXPECT_TRUE(ring_->acceptors[0]->coordinator().term().active());
  }
  ~DurableRingTest() override {
    ring_->fabric.clear();
    ring_->acceptors.clear();  // before their logs
  }

  std::uint64_t frames_sent(std::uint32_t acceptor) {
    return ring_->fabric.transport(acceptor)
        .counters()[dataplane::TransportCounter::kTxFrames]
        .get();
  }
  void write_all(std::uint32_t acceptor) {
    while (!disks_[acceptor]->writes().empty()) disks_[acceptor]->complete(0);
  }

  static LogIdentity log_identity(std::uint32_t acceptor) {
    return {LocalRing::kCluster, LocalRing::identity(acceptor).node, 7};
  }
  void open_log(std::uint32_t acceptor) {
    auto disk = std::make_unique<support::MemoryDisk>(platters_[acceptor]);
    disks_[acceptor] = disk.get();
    logs_[acceptor] = AcceptorLog::open(std::move(disk), log_identity(acceptor),
                                        {.tell = [](const std::string&) {}})
                          .value();
  }
  /// Ends the acceptor. With an incarnation, the next one asks to be admitted.
  void new_log(std::uint32_t acceptor, std::uint64_t blocks, std::uint64_t incarnation = 0) {
    ring_->fabric.clear();
    ring_->acceptors[acceptor].reset();
    platters_[acceptor] = std::make_shared<support::Platter>(kLogBlocksAt + blocks);
    support::MemoryDisk disk(platters_[acceptor]);
    EXPECT_TRUE(AcceptorLog::format(disk, log_identity(acceptor), incarnation).ok());
    open_log(acceptor);
  }
  void start_acceptor(std::uint32_t i) {
    ring_->acceptors[i] = ring_->make_acceptor(i, {.coordinate = i == 0}, 1, logs_[i].get());
  }

  std::array<std::shared_ptr<support::Platter>, LocalRing::kAcceptors> platters_;
  std::array<support::MemoryDisk*, LocalRing::kAcceptors> disks_{};
  std::array<std::unique_ptr<AcceptorLog>, LocalRing::kAcceptors> logs_;
};

TEST_F(DurableRingTest, DecidesOnceAMajorityHasWritten) {
  for (support::MemoryDisk* disk : disks_) disk->hold = true;
  submit(1, 100);
  submit(2, 20'000);
  run(2'000);
  const auto before = ring_->acceptors[0]->coordinator().term().decided_below;
  const auto expect_nothing_decided = [&] {
    EXPECT_EQ(ring_->acceptors[0]->coordinator().term().decided_below, before);
    EXPECT_TRUE(delivered_[0].empty() && delivered_[1].empty());
  };
  expect_nothing_decided();
  for (support::MemoryDisk* disk : disks_) EXPECT_FALSE(disk->writes().empty());

  write_all(1);
  run(2'000);
  expect_nothing_decided();

  for (int i = 0; i < 2'000; ++i) {
    write_all(0);
    write_all(1);
    run(1);
  }
  EXPECT_EQ(delivered_[0], up_to(2));
  EXPECT_EQ(delivered_[1], up_to(2));
  EXPECT_FALSE(disks_[2]->writes().empty());
}

TEST_F(DurableRingTest, ACoordinatorDoesNotCountItsOwnVoteBeforeItIsWritten) {
  disks_[0]->hold = true;
  disks_[2]->hold = true;
  submit(1, 100);
  run(2'000);
  EXPECT_TRUE(delivered_[0].empty());
  disks_[2]->hold = false;
  write_all(2);
  run(2'000);
  EXPECT_EQ(delivered_[0], up_to(1));
  EXPECT_FALSE(disks_[0]->writes().empty());
}

TEST_F(DurableRingTest, AFailedWriteStopsTheAcceptor) {
  for (std::uint64_t s = 1; s <= 10; ++s) submit(s, 100);
  run(500);
  ASSERT_EQ(delivered_[0], up_to(10));
  disks_[1]->hold = true;
  submit(11, 100);
  run(20);
  ASSERT_FALSE(disks_[1]->writes().empty());
  const std::uint64_t sent = frames_sent(1);
  disks_[1]->complete(0, -EIO);
  for (std::uint64_t s = 12; s <= 20; ++s) submit(s, 100);
  submit(100, 100, 1);
  run(3'000);
  EXPECT_TRUE(ring_->acceptors[1]->failed());
  EXPECT_NE(logs_[1]->failure().find("Input/output error"), std::string::npos);
  EXPECT_EQ(frames_sent(1), sent);
  // The others are a majority.
  EXPECT_EQ(delivered_[0], up_to(20));

  // Nor when it is asked for a promise.
  ring_->acceptors[2]->start_election();
  run(2'000);
  EXPECT_TRUE(ring_->acceptors[2]->coordinator().term().active());
  ring_->acceptors[1]->start_election();
  run(2'000);
  EXPECT_EQ(frames_sent(1), sent);
}

TEST_F(DurableRingTest, ACoordinatorWhoseLogIsFullGivesUpAndDoesNotTryAgain) {
  std::uint64_t sequence = 0;
  const auto submit_some = [&](std::uint32_t to) {
    for (int i = 0; i < 5; ++i) submit(++sequence, 10'000, to);
    run(20'000, 50 * kMicrosecond);
  };
  for (int round = 0; round < 12; ++round) submit_some(0);
  EXPECT_TRUE(ring_->acceptors[0]->coordinator().term().idle());
  EXPECT_EQ(delivered_[0], up_to(delivered_[0].size()));
  std::uint32_t now_leads = 0;
  for (std::uint32_t i = 1; i < LocalRing::kAcceptors; ++i) {
    if (ring_->acceptors[i]->coordinator().term().active()) now_leads = i;
  }
  ASSERT_NE(now_leads, 0u);
  for (std::uint64_t s = 1; s <= sequence; ++s) {  // a new one has not heard of the first
    submit(s, 10'000, now_leads);
    run(100);
  }
  run(2'000);
  EXPECT_EQ(delivered_[0].back(), sequence);
  ring_->acceptors[0]->start_election();
  run(2'000);
  EXPECT_TRUE(ring_->acceptors[now_leads]->coordinator().term().active());
}

TEST_F(DurableRingTest, ALogIsKeptFromTheValueThatAStandbyLacks) {
  const auto follow_from = [&](std::uint64_t lacked) {
    consensus::Effects effects;
    effects.send_now(LocalRing::endpoint(1), consensus::MessageType::kFollow,
                     consensus::Follow{.from = lacked});
    port_->send(now_, effects);
    run(10);
  };
  for (std::uint64_t s = 1; s <= 20; ++s) {
    submit(s, 100);
    run(20);
  }
  ASSERT_EQ(delivered_[0], up_to(20));
  follow_from(5);
  logs_[1]->trim(Instance{15});
  run(10);
  EXPECT_EQ(logs_[1]->kept_from(), Instance{5});
  follow_from(12);
  EXPECT_EQ(logs_[1]->kept_from(), Instance{12});
  follow_from(18);
  EXPECT_EQ(logs_[1]->kept_from(), Instance{15});
}

TEST_F(DurableRingTest, ALogVouchesForNothingOfBeforeItsAcceptorJoined) {
  for (const std::uint32_t i : {0, 1}) {
    new_log(i, 256);
    logs_[i]->skip(Instance{100});
    while (logs_[i]->poll(now_).busy) {
    }
    open_log(i);
    start_acceptor(i);
  }
  new_log(2, 256, 55);
  start_acceptor(2);
  consensus::RecoveredAcceptor after_power_cut;
  for (int i = 0; i < 20'000 && after_power_cut.accepted.empty(); ++i) {
    run(1, 100 * kMicrosecond);
    support::MemoryDisk disk(platters_[2]);
    after_power_cut = scan_log(disk, log_identity(2), ScanExtent::kWhole).value()->recovered;
    ASSERT_EQ(after_power_cut.missing.size(), 0u);
  }
  EXPECT_FALSE(after_power_cut.accepted.empty());
  EXPECT_EQ(after_power_cut.trimmed_below, Instance{100});
}

TEST_F(DurableRingTest, APromiseIsToldOnceItIsWritten) {
  disks_[1]->hold = disks_[2]->hold = true;
  stopped_[0] = true;
  ring_->acceptors[2]->start_election();
  run(1'000);
  EXPECT_FALSE(ring_->acceptors[2]->coordinator().term().active());
  disks_[2]->hold = false;
  write_all(2);
  run(1'000);
  EXPECT_FALSE(ring_->acceptors[2]->coordinator().term().active());
  disks_[1]->hold = false;
  write_all(1);
  run(1'000);
  EXPECT_TRUE(ring_->acceptors[2]->coordinator().term().active());
}

}  // namespace
}  // namespace annulus::recovery
