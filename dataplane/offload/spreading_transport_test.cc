#include "dataplane/offload/spreading_transport.h"

#include <gtest/gtest.h>

#include <cstring>
#include <map>

#include "dataplane/hosts/host_transport.h"
#include "dataplane/link/link_transport.h"
#include "dataplane/send_only_transport.h"
#include "tests/support/queue_device.h"

namespace annulus::dataplane {
namespace {

constexpr Endpoint kSpreading{10, 1};

class SpreadingTransportTest : public testing::Test {
 protected:
  using Numbers = std::map<Endpoint, std::vector<std::uint32_t>>;

  /// Sends one burst, with a numbered packet for each of the peers.
  void send(const std::vector<Endpoint>& peers) {
    std::vector<TxFrame> frames;
    for (const Endpoint& peer : peers) {
      sent_[peer].push_back(++number_);
      frames.push_back({peer, {}, copy_to_heap(std::as_bytes(std::span{&number_, 1}))});
    }
    transport_->transmit(0, frames);
    for (const TxFrame& frame : frames) EXPECT_FALSE(frame.payload);
  }
  Numbers take_from_wire() {
    Numbers numbers;
    for (const support::QueuedDatagram& datagram : std::exchange(wire_, {})) {
      std::memcpy(&numbers[datagram.to].emplace_back(), datagram.bytes.data(), sizeof number_);
    }
    return numbers;
  }
  Numbers poll(std::size_t stage) {
    stages_[stage]->poll(0, 10'000);
    return take_from_wire();
  }

  support::DatagramQueue wire_;
  const std::array<std::shared_ptr<SenderStage>, 2> stages_{std::make_shared<SenderStage>(0),
                                                            std::make_shared<SenderStage>(1)};
  std::unique_ptr<Transport> transport_ = std::make_unique<SpreadingTransport>(
      std::make_unique<support::QueueDevice>(kSpreading, wire_, wire_), stages_);
  std::uint32_t number_ = 0;
  Numbers sent_;
};

TEST_F(SpreadingTransportTest, EachPeerKeepsOneStageAndItsOrder) {
  for (int i = 0; i < 10; ++i) send({{11, 1}, {12, 1}, {11, 1}, {13, 1}, {14, 1}, {14, 1}});
  EXPECT_TRUE(wire_.empty());
  Numbers first = poll(0);
  Numbers second = poll(1);
  EXPECT_EQ(first.size(), 2U);
  EXPECT_EQ(second.size(), 2U);
  first.merge(second);
  EXPECT_EQ(first, sent_);
}

TEST_F(SpreadingTransportTest, TheReceiversOfTheGroupGetDifferentStages) {
  const std::vector<Endpoint> peers{{9, 1}, {11, 1}};
  EXPECT_FALSE(transport_->set_group({.receivers = {{peers[0]}, {{10, 2}}, {peers[1]}}}));
  send(peers);
  EXPECT_EQ(poll(0).size(), 1U);
  EXPECT_EQ(poll(1).size(), 1U);
}

// By their addresses alone, the two receivers would share a stage.
TEST_F(SpreadingTransportTest, TheGroupArrivesThroughTheLinksWithItsNamesResolved) {
  constexpr Endpoint kOwn{0x0a000001, 1};
  auto spreading = std::make_unique<SpreadingTransport>(
      std::make_unique<support::QueueDevice>(kOwn, wire_, wire_), stages_);
  LinkTransport links(std::make_unique<HostTransport>(std::move(spreading), kOwn.address),
                      {.incarnation = 1});
  ReceiverGroup group{.name = {0xffffffff, 0}, .multicast = false};
  for (const std::uint32_t address : {0x0a000002U, 0x0a000004U}) {
    const std::uint32_t id = host_id_of("spread" + std::to_string(address));
    NamedHost& host = *HostTable::instance().find_or_add(id);
    host.is_watched = true;
    host.address = address;
    group.receivers.push_back({{id, 1}});
  }
  links.set_group(group);
  const std::array<std::byte, 100> head{};
  TxFrame frame{group.name, head, {}};
  links.transmit(0, {&frame, 1});
  EXPECT_EQ(poll(0).size(), 1U);
  EXPECT_EQ(poll(1).size(), 1U);
}

TEST_F(SpreadingTransportTest, PacketsForTheOwnHostAndMulticastsStayWithTheDevice) {
  const Endpoint remote{11, 1};
  send({{10, 2}, remote, {0xe0000001, 7}, {10, 3}, remote});
  sent_.erase(remote);
  EXPECT_EQ(take_from_wire(), sent_);
}

TEST_F(SpreadingTransportTest, OneStageThatLagsMakesTheRoleWaitBeforeAnythingIsDropped) {
  const std::vector<Endpoint> peers{{11, 1}, {12, 1}};
  for (; !transport_->transmit_queue_full(); poll(0)) send(peers);
  EXPECT_EQ(transport_->flush(7), 7);
  const Counter& dropped = transport_->counters()[TransportCounter::kTxDropFull];
  EXPECT_EQ(dropped.get(), 0U);
  for (int i = 0; i < 100; ++i) send(peers);
  EXPECT_GT(dropped.get(), 0U);
  poll(0);
  poll(1);
  EXPECT_EQ(transport_->flush(7), kNever);
}

TEST_F(SpreadingTransportTest, TheLastPacketsOfAnEndedRoleAreSent) {
  send({{11, 1}, {12, 1}});
  transport_.reset();
  for (const std::size_t stage : {0, 1}) {
    EXPECT_EQ(poll(stage).size(), 1U);
    EXPECT_TRUE(poll(stage).empty());
  }
}

/// A device whose queue is full with one packet, until the test empties it.
class OnePacketDevice final : public SendOnlyTransport {
 public:
  static constexpr Nanos kRetryAfter = 20;

  void transmit(Nanos /*now*/, std::span<TxFrame> frames) override { queued += frames.size(); }
  Nanos flush(Nanos now) override { return queued == 0 ? kNever : now + kRetryAfter; }
  bool transmit_queue_full() const override { return queued != 0; }
  Endpoint endpoint() const override { return kSpreading; }
  std::uint32_t frame_bytes_max() const override { return 1'472; }

  std::size_t queued = 0;
};

class SenderStageTest : public testing::Test {
 protected:
  void publish_packet() {
    TxFrame packet{{11, 1}, {}, {}};
    EXPECT_TRUE(outlet_.lane.add(packet));
    outlet_.lane.publish();
  }

  SenderStage stage_{0};
  SenderStage::Outlet& outlet_ = stage_.add_outlet(std::make_unique<OnePacketDevice>());
  OnePacketDevice& device_ = static_cast<OnePacketDevice&>(*outlet_.device);
};

TEST_F(SenderStageTest, PacketsWaitInTheLaneWhileTheDeviceIsFull) {
  publish_packet();
  publish_packet();
  EXPECT_EQ(stage_.poll(0, 100).work, 1U);
  EXPECT_EQ(stage_.poll(0, 100).work, 0U);
  device_.queued = 0;
  EXPECT_EQ(stage_.poll(0, 100).work, 1U);
}

TEST_F(SenderStageTest, ItIsPolledAgainWhenTheDeviceWantsToRetry) {
  EXPECT_EQ(stage_.poll(7, 100).deadline, kNever);
  publish_packet();
  EXPECT_EQ(stage_.poll(7, 100).deadline, 7 + OnePacketDevice::kRetryAfter);
}

}  // namespace
}  // namespace annulus::dataplane
