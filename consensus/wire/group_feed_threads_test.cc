// The feed between two threads, for ThreadSanitizer.
#include <gtest/gtest.h>

#include <atomic>
#include <cstring>
#include <thread>
#include <utility>

#include "consensus/wire/group_feed.h"

namespace annulus::consensus {
namespace {

TEST(GroupFeedThreads, FramesArriveWholeAndInOrderWhileTheReplicaClosesAndReopens) {
  dataplane::BufferPool pool(2 * GroupFeed::kCapacity, 64);
  GroupFeed feed;
  std::atomic<bool> is_done{false};
  std::thread acceptor([&] {
    dataplane::FrameHeader header{};
    for (std::uint64_t sequence = 1; !is_done.load(std::memory_order_relaxed); ++sequence) {
      if (sequence % 64 == 0) std::this_thread::yield();
      Slice payload = pool.allocate();
      if (!payload) continue;
      std::memcpy(payload.mutable_data(), &sequence, sizeof sequence);
      header.sequence = sequence;
      feed.push({}, MessageType::kPhase2A, header, payload);
    }
  });
  std::uint64_t last = 0;
  for (int frames = 0; frames < 5'000 && !HasFailure();) {
    const Received* const in = feed.front();
    if (in == nullptr) {
      std::this_thread::yield();
      continue;
    }
    std::uint64_t sequence = 0;
    std::memcpy(&sequence, in->frame.payload.data(), sizeof sequence);
    EXPECT_EQ(sequence, in->frame.header->sequence.get());
    const std::uint64_t before = std::exchange(last, sequence);
    EXPECT_GT(sequence, before);
    feed.pop();
    if (++frames % 500 == 0) feed.close();
  }
  is_done.store(true, std::memory_order_relaxed);
  acceptor.join();
}

TEST(GroupFeedThreads, IndexBoardGivesWholeReportsThatAreNotOlderThanWhatWasSent) {
  const auto report_of = [](std::uint64_t n) {
    return IndexReport{NodeId{1}, 1, Instance{n}, Ballot{n}, Instance{n}};
  };
  IndexBoard board;
  std::atomic<std::uint64_t> sent{0};
  std::atomic<bool> is_done{false};
  std::thread acceptor([&] {
    for (std::uint64_t n = 1; !is_done; ++n) {
      board.publish(report_of(n));
      sent = n;
      if (n % 64 == 0) std::this_thread::yield();
    }
  });
  for (int reports = 0; reports < 200'000 && !HasFailure();) {
    const std::uint64_t seen = sent;
    const auto report = board.read();
    if (!report) continue;
    EXPECT_EQ(*report, report_of(raw(report->index)));
    EXPECT_GE(raw(report->index), seen);
    ++reports;
  }
  is_done = true;
  acceptor.join();
}

}  // namespace
}  // namespace annulus::consensus
