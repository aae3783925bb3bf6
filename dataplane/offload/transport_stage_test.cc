#include "dataplane/offload/transport_stage.h"

#include <gtest/gtest.h>

#include <atomic>
#include <cstring>
#include <thread>

#include "tests/support/queue_device.h"

namespace annulus::dataplane {
namespace {

constexpr Endpoint kStaged{1, 1};

/// The device receives what it sends.
class TransportStageTest : public testing::Test {
 protected:
  void send(std::uint32_t first, std::uint32_t count, std::size_t head_bytes = 4) {
    std::vector<std::vector<std::byte>> heads;
    std::vector<TxFrame> frames;
    for (std::uint32_t number = first; number < first + count; ++number) {
      const auto bytes = std::as_bytes(std::span{&number, 1});
      std::ranges::copy(bytes, heads.emplace_back(head_bytes).begin());
      frames.push_back({kStaged, heads.back(), copy_to_heap(bytes)});
    }
    front_->transmit(0, frames);
    for (const TxFrame& frame : frames) EXPECT_FALSE(frame.payload);
  }
  /// Expects the frames that follow those received so far.
  void receive() {
    std::array<RxFrame, 7> frames;
    for (const RxFrame& frame : std::span(frames).first(front_->receive(0, frames))) {
      const auto number = std::as_bytes(std::span{&received_, 1});
      EXPECT_TRUE(std::ranges::equal(frame.head.bytes().first(4), number));
      EXPECT_TRUE(std::ranges::equal(frame.head.bytes().last(4), number));
      ++received_;
    }
  }

  support::DatagramQueue wire_;
  std::shared_ptr<TransportStage> stage_ = std::make_shared<TransportStage>(
      std::make_unique<support::QueueDevice>(kStaged, wire_, wire_));
  std::unique_ptr<Transport> front_ = TransportStage::make_front(stage_);
  std::uint32_t received_ = 0;
};

TEST_F(TransportStageTest, OnlyTheStageTouchesTheDevice) {
  send(0, 100, 1'400);
  receive();
  EXPECT_TRUE(wire_.empty());
  EXPECT_EQ(stage_->poll(0, 1'000).work, 200U);
  for (int i = 0; i < 20; ++i) receive();
  EXPECT_EQ(received_, 100U);
}

TEST(TransportStage, TheStageMutesTheDeviceForItsRole) {
  support::DatagramQueue wire;
  auto owned = std::make_unique<support::QueueDevice>(kStaged, wire, wire);
  const support::QueueDevice& device = *owned;
  const auto stage = std::make_shared<TransportStage>(std::move(owned));
  const std::unique_ptr<Transport> front = TransportStage::make_front(stage);
  for (const bool muted : {true, false}) {
    front->mute_groups(muted);
    EXPECT_NE(device.is_muted, muted);
    stage->poll(0, 1);
    EXPECT_EQ(device.is_muted, muted);
  }
}

TEST_F(TransportStageTest, TheLastFramesOfAnEndedRoleAreSentAndNoneAreReceived) {
  send(0, 3);
  front_.reset();
  stage_->poll(0, 1'000);
  stage_->poll(0, 1'000);
  EXPECT_EQ(wire_.size(), 3U);
}

TEST_F(TransportStageTest, ASenderIsAskedToWaitLongBeforeFramesAreDropped) {
  std::uint32_t sent = 0;
  while (!front_->transmit_queue_full()) send(sent++, 1);
  const Counter& dropped = front_->counters()[TransportCounter::kTxDropFull];
  for (std::uint32_t i = 1; i < sent; ++i) send(0, 1);
  EXPECT_LE(dropped.get(), 1U);
  send(0, 1);
  EXPECT_GE(dropped.get(), 1U);
  stage_->poll(0, 1'000);
  EXPECT_FALSE(front_->transmit_queue_full());
}

TEST_F(TransportStageTest, FramesWaitInTheDeviceWhileTheRoleDoesNotReceive) {
  send(0, 1'000);
  for (int i = 0; i < 10; ++i) stage_->poll(0, 1'000);
  EXPECT_FALSE(wire_.empty());
  for (int i = 0; i < 200; ++i) {
    receive();
    stage_->poll(0, 1'000);
  }
  EXPECT_EQ(received_, 1'000U);
}

TEST_F(TransportStageTest, FramesKeepTheirOrderBetweenTwoThreads) {
  constexpr std::uint32_t kFrames = 20'000;
  std::atomic<bool> is_done{false};
  std::thread core([&] {
    while (!is_done.load()) {
      if (stage_->poll(0, 64).work == 0) std::this_thread::yield();
    }
  });
  for (std::uint32_t sent = 0; received_ < kFrames;) {
    if (sent < kFrames && !front_->transmit_queue_full()) {
      send(std::exchange(sent, sent + 5), 5);
    } else {
      std::this_thread::yield();
    }
    receive();
  }
  is_done = true;
  core.join();
}

}  // namespace
}  // namespace annulus::dataplane
