// Links whose runs are cut by a sender stage, compared with links that write every packet.
#include "dataplane/link/run_cutter.h"

#include <gtest/gtest.h>

#include <map>
#include <random>
#include <set>

#include "dataplane/hosts/host_transport.h"
#include "dataplane/link/link_transport.h"
#include "dataplane/offload/spreading_transport.h"
#include "tests/support/queue_device.h"

namespace annulus::dataplane::links {
namespace {

constexpr Endpoint kRunSender{0x0a000001, 1};
constexpr Endpoint kRunSibling{0x0a000001, 2};
constexpr Endpoint kRunPeer{0x0a000002, 1};
constexpr Endpoint kRunGroup{0xe0000001, 7};

/// One sender and its receivers, which send frames back so that acknowledgements can ride on data.
class RunExchange {
 public:
  using Datagram = std::vector<std::byte>;

  RunExchange(bool has_runs, std::uint32_t host, const std::vector<Endpoint>& receivers) {
    std::unique_ptr<Transport> device =
        std::make_unique<support::QueueDevice>(kRunSender, inboxes_[kRunSender], wire_);
    if (has_runs) device = std::make_unique<SpreadingTransport>(std::move(device), stages_);
    sender_ = std::make_unique<LinkTransport>(
        std::make_unique<HostTransport>(std::move(device), host),
        LinkOptions{.incarnation = 1, .device_takes_runs = has_runs});
    for (const Endpoint& each : receivers) {
      device = std::make_unique<support::QueueDevice>(each, inboxes_[each], wire_);
      receivers_.push_back(std::make_unique<LinkTransport>(
          std::make_unique<HostTransport>(std::move(device), each.address),
          LinkOptions{.incarnation = 2}));
    }
  }

  LinkTransport& sender() { return *sender_; }
  const std::vector<Datagram>& packets() const { return packets_; }

  /// Sends frames of many sizes while a packet in 50 is lost, and expects each to arrive once.
  void run(const Endpoint& to) {
    std::multiset<Datagram> sent;
    std::vector<std::multiset<Datagram>> received(receivers_.size());
    std::array<RxFrame, 64> frames;
    for (Nanos now = kSecond; now < kSecond + 50 * kMillisecond; now += 10 * kMicrosecond) {
      if (sent.size() < 150 && random_() % 4 == 0) sent.insert(send_frame(to, now));
      sender_->receive(now, frames);
      sender_->flush(now);
      stages_[0]->poll(now, UINT32_MAX);
      carry();
      for (std::size_t i = 0; i < receivers_.size(); ++i) {
        for (const RxFrame& frame : std::span(frames).first(receivers_[i]->receive(now, frames))) {
          received[i].emplace(frame.head.bytes().begin(), frame.head.bytes().end());
          TxFrame answer{frame.from, frame.head.bytes().first(100), {}};
          receivers_[i]->transmit(now, {&answer, 1});
        }
        receivers_[i]->flush(now);
      }
    }
    for (const auto& each : received) EXPECT_TRUE(each == sent);
    EXPECT_GT(sender_->link_counters()[LinkCounter::kRepairs].get(), 0U);
    for (const Slice& payload : payloads_) EXPECT_EQ(payload.buffer()->references.load(), 1U);
  }

 private:
  /// Half of the frames end within a byte of the end of a segment, with or without a host name.
  Datagram send_frame(const Endpoint& to, Nanos now) {
    const std::size_t segment = 1'472 - kSegmentOverhead - random_() % 2 * sizeof(HostHeader);
    const std::size_t whole = (2 + random_() % 43) * segment - 1;
    Datagram bytes(whole + random_() % (payloads_.size() % 2 == 0 ? 3 : segment));
    for (std::byte& each : bytes) each = static_cast<std::byte>(random_());
    const std::size_t head_bytes = random_() % 4 == 0 ? kHeadBytesMax : 100;
    payloads_.push_back(copy_to_heap(std::span(bytes).subspan(head_bytes)));
    TxFrame frame{to, std::span(bytes).first(head_bytes), payloads_.back(),
                  random_() % 4 == 0 ? Priority::kBulk : Priority::kNormal};
    sender_->transmit(now, {&frame, 1});
    return bytes;
  }

  void carry() {
    for (const support::QueuedDatagram& datagram : std::exchange(wire_, {})) {
      packets_.push_back(datagram.bytes);
      for (auto& [endpoint, inbox] : inboxes_) {
        const bool listens = datagram.to.multicast() && endpoint != kRunSender;
        if ((listens || endpoint == datagram.to) && random_() % 50 != 0) inbox.push_back(datagram);
      }
    }
  }

  std::minstd_rand random_{1};
  support::DatagramQueue wire_;
  std::map<Endpoint, support::DatagramQueue> inboxes_;
  const std::array<std::shared_ptr<SenderStage>, 1> stages_{std::make_shared<SenderStage>(0)};
  std::unique_ptr<LinkTransport> sender_;
  std::vector<std::unique_ptr<LinkTransport>> receivers_;
  std::vector<Slice> payloads_;
  std::vector<Datagram> packets_;
};

void expect_same_packets(std::uint32_t host, const Endpoint& peer) {
  RunExchange with_runs(true, host, {peer});
  RunExchange without(false, host, {peer});
  with_runs.run(peer);
  without.run(peer);
  EXPECT_TRUE(with_runs.packets() == without.packets());
  EXPECT_GT(with_runs.sender().link_counters()[LinkCounter::kAcksPiggybacked].get(), 0U);
}

TEST(RunCutter, RunsBecomeThePacketsThatTheLinkWouldHaveWritten) {
  expect_same_packets(kRunSender.address, kRunPeer);
}

TEST(RunCutter, RunsForTheOwnHostAreCutToo) {
  expect_same_packets(kRunSender.address, kRunSibling);
}

TEST(RunCutter, EachPacketOfANamedHostHasItsHostHeader) {
  const std::uint32_t id = host_id_of("cutter");
  HostTable::instance().find_or_add(id)->is_watched = true;
  ASSERT_TRUE(HostTable::instance().add_name("cutter").ok());
  expect_same_packets(id, kRunPeer);
}

TEST(RunCutter, EveryReceiverOfAGroupGetsEveryFrame) {
  for (const bool multicast : {false, true}) {
    RunExchange exchange(true, kRunSender.address, {kRunSibling, kRunPeer});
    exchange.sender().set_group({kRunGroup, multicast, {{kRunSibling, true}, {kRunPeer, true}}, 2});
    exchange.run(kRunGroup);
  }
}

/// It notes the sizes of what it is given.
class SizeNotingDevice final : public Transport {
 public:
  std::uint32_t receive(Nanos /*now*/, std::span<RxFrame> /*frames*/) override { return 0; }
  void transmit(Nanos /*now*/, std::span<TxFrame> frames) override {
    for (TxFrame& frame : frames) {
      sizes.push_back(frame.head.size() + std::exchange(frame.payload, {}).size());
    }
  }
  Status join(const Endpoint& /*group*/) override { return {}; }
  Endpoint endpoint() const override { return kRunSender; }
  std::uint32_t frame_bytes_max() const override { return 1'472; }

  std::vector<std::size_t> sizes;
};

TEST(RunCutter, ABareFrameThatIsTooLongReachesTheDeviceWhole) {
  SizeNotingDevice device;
  const std::array<std::byte, 100> head{};
  TxFrame frame{kRunPeer, head, copy_to_heap(std::vector<std::byte>(5'000))};
  EXPECT_EQ(RunCutter().transmit(device, 0, {&frame, 1}), 1U);
  EXPECT_EQ(device.sizes, std::vector<std::size_t>{5'100});
}

}  // namespace
}  // namespace annulus::dataplane::links
