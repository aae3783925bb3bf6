// Transports on DPDK's own virtual devices inside one process: rings that join two ports.
#include "dataplane/dpdk/dpdk_transport.h"

#include <gtest/gtest.h>

#include <cstring>
#include <optional>
#include <thread>

#include "dataplane/dpdk/eal.h"
#include "dataplane/dpdk/frame_memory.h"
#include "dataplane/dpdk/test_ports.h"

namespace annulus::dataplane {
namespace {

constexpr Endpoint kA{0x0a4d0001, 4000};
constexpr Endpoint kB{0x0a4d0002, 4001};
constexpr Endpoint kGroup{0xef4d0001, 4100};

class DpdkTransportTest : public testing::Test {
 protected:
  static void SetUpTestSuite() { start_test_eal(); }
  void open(std::uint32_t mtu = 1500) {
    const auto [first, second] = joined_ports();
    auto opened_a = open_dpdk_transport(test_config(first, kA, mtu));
    ASSERT_TRUE(opened_a) << opened_a.error().message;
    auto opened_b = open_dpdk_transport(test_config(second, kB, mtu));
    ASSERT_TRUE(opened_b) << opened_b.error().message;
    a = std::move(opened_a).value();
    b = std::move(opened_b).value();
  }
  /// Polls both sides, so that each learns where the other is.
  void introduce() {
    std::vector<TxFrame> frames(1);
    frames[0] = {.to = kB, .head = std::as_bytes(std::span{"hello"})};
    a->transmit(now, frames);
    for (int i = 0; i < 4; ++i) {
      EXPECT_EQ(poll(*b).size(), 0u);
      EXPECT_EQ(poll(*a).size(), 0u);
    }
  }
  std::vector<RxFrame> poll(Transport& transport) {
    std::vector<RxFrame> frames(64);
    frames.resize(transport.receive(now, frames));
    return frames;
  }
  void send(Transport& from, const Endpoint& to, std::span<const std::byte> head, Slice payload) {
    TxFrame frame{.to = to, .head = head, .payload = std::move(payload)};
    from.transmit(now, {&frame, 1});
    EXPECT_FALSE(frame.payload);
  }
  static std::uint64_t count(const Transport& transport, TransportCounter which) {
    return transport.counters()[which].get();
  }

  Nanos now = 0;
  std::unique_ptr<Transport> a;
  std::unique_ptr<Transport> b;
};

std::vector<std::byte> pattern(std::size_t bytes, int seed) {
  std::vector<std::byte> data(bytes);
  for (std::size_t i = 0; i < bytes; ++i) data[i] = std::byte(i * 31 + seed);
  return data;
}

Slice filled(BufferPool& pool, const std::vector<std::byte>& bytes) {
  Slice slice = pool.allocate();
  std::memcpy(slice.mutable_data(), bytes.data(), bytes.size());
  slice.truncate(static_cast<std::uint32_t>(bytes.size()));
  return slice;
}

TEST_F(DpdkTransportTest, FirstFrameWaitsForArpAndIsCounted) {
  open();
  introduce();
  EXPECT_EQ(count(*a, TransportCounter::kTxDropNoRoute), 1u);
  const auto head = pattern(90, 1);
  send(*a, kB, head, {});
  const auto received = poll(*b);
  ASSERT_EQ(received.size(), 1u);
  EXPECT_EQ(received[0].from, kA);
  EXPECT_TRUE(std::ranges::equal(received[0].head.bytes(), head));
  EXPECT_EQ(count(*a, TransportCounter::kTxFrames), 1u);
  EXPECT_EQ(count(*a, TransportCounter::kTxBytes), 90u);
  EXPECT_EQ(count(*b, TransportCounter::kRxBytes), 90u);
}

TEST_F(DpdkTransportTest, AFurtherSenderSendsFromTheSameEndpointAndMayOutliveItsRole) {
  open();
  introduce();
  const std::unique_ptr<Transport> sender = a->make_sender();
  a.reset();
  const auto head = pattern(90, 1);
  send(*sender, kB, head, copy_to_heap(head));
  const auto received = poll(*b);
  ASSERT_EQ(received.size(), 1u);
  EXPECT_EQ(received[0].from, kA);
  EXPECT_TRUE(std::ranges::equal(received[0].head.bytes().subspan(90), head));
  EXPECT_EQ(count(*sender, TransportCounter::kTxBytes), 180u);
}

TEST_F(DpdkTransportTest, EachFurtherSenderHasATransmitQueueOfItsOwn) {
  DpdkConfig config = test_config(joined_ports(4).first, kA);
  config.further_senders = 2;
  const auto port = DpdkPort::open(config, {&kA, 1});
  ASSERT_TRUE(port) << port.error().message;
  EXPECT_EQ(port.value()->device().tx_queues(), 3u);
  EXPECT_EQ(port.value()->take_sender_number(), 1u);
  EXPECT_EQ(port.value()->take_sender_number(), 2u);
}

TEST_F(DpdkTransportTest, ThePoolHasFramesForTheQueuesOfFurtherSenders) {
  DpdkConfig config = test_config("net_null0", kA);
  const std::uint32_t without_senders = frame_counts(config).tx;
  config.further_senders = 3;
  const FrameCounts counts = frame_counts(config);
  EXPECT_GE(counts.tx, without_senders + 3 * (config.tx_queue_frames + kBacklogFrames));
  std::uint64_t planned = 0;
  for (const MemoryPlan::Term& term : plan_dpdk_memory(config).terms) planned += term.count;
  EXPECT_EQ(planned, counts.rx + counts.tx);
}

TEST(FrameCounts, CoverEveryQueueOfEveryMemberOfABond) {
  DpdkConfig config = test_config("net_null0", kA);
  const FrameCounts one_queue = frame_counts(config, 4);
  config.rx_queues = 4;
  const FrameCounts port = frame_counts(config, 4);
  const std::uint32_t further = 3 * further_queue_frames(config.rx_queue_frames, 4);
  EXPECT_EQ(port.rx, one_queue.rx + further);
  config.device = "net_bonding0,mode=2,member=net_null0,member=net_null1";
  const FrameCounts bond = frame_counts(config, 4);
  EXPECT_EQ(bond.rx, port.rx + config.rx_queue_frames + further);
  EXPECT_EQ(bond.tx, port.tx + 4 * config.tx_queue_frames);
  std::uint64_t planned = 0;
  for (const MemoryPlan::Term& term : plan_dpdk_memory(config, 4).terms) planned += term.count;
  EXPECT_EQ(planned, bond.rx + bond.tx);
}

TEST_F(DpdkTransportTest, HeadAndPayloadOfEveryLengthArriveWhole) {
  for (const std::uint32_t mtu : {1500u, 9000u}) {
    open(mtu);
    introduce();
    BufferPool pool(64, mtu);
    const std::uint32_t most = a->frame_bytes_max();
    EXPECT_EQ(most, mtu - 28);
    for (const std::uint32_t bytes : {0u, 1u, 255u, 256u, 257u, 1001u, most - 81}) {
      const auto head = pattern(81, static_cast<int>(bytes));
      const auto body = pattern(bytes, 7);
      Slice payload = filled(pool, body);
      send(*a, kB, head, std::move(payload));
      const auto received = poll(*b);
      ASSERT_EQ(received.size(), 1u) << bytes;
      ASSERT_EQ(received[0].head.size(), head.size() + bytes);
      EXPECT_TRUE(std::ranges::equal(received[0].head.bytes().first(81), head));
      EXPECT_TRUE(std::ranges::equal(received[0].head.bytes().subspan(81), body));
    }
    const auto head = pattern(most + 1, 0);
    send(*a, kB, head, {});
    EXPECT_EQ(count(*a, TransportCounter::kTxDropTooLong), 1u);
    a.reset();
    b.reset();
  }
}

TEST_F(DpdkTransportTest, PayloadIsReleasedOnceItIsSent) {
  open();
  introduce();
  BufferPool pool(1, 1024);
  const auto body = pattern(1000, 3);
  for (int i = 0; i < 100; ++i) {
    Slice payload = filled(pool, body);
    ASSERT_TRUE(payload) << i;
    send(*a, kB, {}, std::move(payload));
    ASSERT_EQ(poll(*b).size(), 1u);
  }
}

TEST_F(DpdkTransportTest, ASentPayloadIsCopiedAsForAPhysicalDevice) {
  open();
  introduce();
  BufferPool pool(1, 1024);
  const auto body = pattern(900, 3);
  {
    Slice payload = filled(pool, body);
    std::vector<TxFrame> frames(10);
    for (TxFrame& frame : frames) frame = {.to = kB, .payload = payload};
    a->transmit(now, frames);
  }
  EXPECT_TRUE(pool.allocate()) << "no frame on the way refers to it";
  const auto received = poll(*b);
  ASSERT_EQ(received.size(), 10u);
  for (const RxFrame& frame : received) {
    EXPECT_TRUE(std::ranges::equal(frame.head.bytes(), body));
  }
}

TEST_F(DpdkTransportTest, ReceivedFramesAreReferredToUntilDropped) {
  open();
  introduce();
  const auto head = pattern(100, 1);
  std::vector<Slice> kept;
  std::uint64_t received = 0;
  const std::uint32_t frames = frame_counts(test_config("", kA)).tx + 100;
  for (std::uint32_t i = 0; i < frames; ++i) {
    send(*a, kB, head, {});
    for (RxFrame& frame : poll(*b)) {
      ++received;
      kept.push_back(std::move(frame.head));
    }
  }
  // The pool bounds what can be held; the rest was dropped and counted, not lost track of.
  EXPECT_LT(received, frames);
  EXPECT_EQ(received + count(*a, TransportCounter::kTxDropNoBuffer), frames);
  for (const Slice& slice : kept) EXPECT_TRUE(std::ranges::equal(slice.bytes(), head));
  std::thread([&] {  // another core drops them
    register_dpdk_thread();
    kept.clear();
  })
      .join();
  send(*a, kB, head, {});
  EXPECT_EQ(poll(*b).size(), 1u);
}

TEST_F(DpdkTransportTest, MulticastReachesMembersOnly) {
  open();
  const auto head = pattern(50, 2);
  send(*a, kGroup, head, {});
  EXPECT_EQ(poll(*b).size(), 0u);
  EXPECT_EQ(count(*b, TransportCounter::kRxDropNotOurs), 1u);
  ASSERT_TRUE(b->join(kGroup).ok());
  send(*a, kGroup, head, {});
  EXPECT_EQ(poll(*b).size(), 1u);
  EXPECT_FALSE(b->join({0x0a000001, 1}).ok());
  EXPECT_FALSE(b->join({kGroup.address, 0}).ok());
}

TEST_F(DpdkTransportTest, AFullLinkQueuesInSoftwareThenDropsAndCounts) {
  open();
  introduce();
  const auto head = pattern(50, 2);
  std::uint64_t sent = 0;
  for (;
       sent < 4000 &&
       count(*a, TransportCounter::kTxDropFull) + count(*a, TransportCounter::kTxDropNoBuffer) == 0;
       ++sent) {
    send(*a, kB, head, {});
  }
  EXPECT_EQ(sent, kTestRingFrames + kBacklogFrames + 1);
  EXPECT_TRUE(a->transmit_queue_full());
  EXPECT_NE(a->flush(now), kNever);
  std::uint64_t received = 0;
  while (true) {
    const auto frames = poll(*b);
    if (frames.empty()) break;
    received += frames.size();
    a->flush(now);
  }
  EXPECT_FALSE(a->transmit_queue_full());
  EXPECT_EQ(a->flush(now), kNever);
  EXPECT_EQ(received, sent - 1);
}

// As with mlx4, whose ports are not named after their PCI address.
TEST_F(DpdkTransportTest, PortsAreFoundByTheirDeviceWhateverTheirName) {
  const auto opened = open_dpdk_transport(test_config("net_ring7,nodeaction=other:0:CREATE", kA));
  EXPECT_TRUE(opened) << opened.error().message;
  const auto several = open_dpdk_transport(
      test_config("net_ring8,nodeaction=one:0:CREATE,nodeaction=two:0:CREATE", kA));
  ASSERT_FALSE(several);
  EXPECT_NE(several.error().message.find("it has 2 ports ('one', 'two'); choose one"),
            std::string::npos)
      << several.error().message;
}

TEST_F(DpdkTransportTest, FrameBuffersHoldWhatDriversDemand) {
  for (const std::uint32_t mtu : {1280u, 1500u, 2018u, 2019u, 9000u, 9698u, kDpdkMtuMax}) {
    const std::uint32_t bytes = frame_data_bytes("0000:01:00.0", mtu);
    EXPECT_GE(bytes, mtu + 14 + 4 + 12) << "virtio: Ethernet, a VLAN tag, its own header";
    EXPECT_GE(bytes, mtu + 14 + 4 + 2 * 4) << "ixgbe: Ethernet, checksum, two VLAN tags";
    EXPECT_TRUE(bytes % 1024 == 0 || bytes == 65'535 - RTE_PKTMBUF_HEADROOM) << bytes;
  }
  EXPECT_EQ(frame_data_bytes("net_af_packet0,iface=e0,framesz=16384", 9000), 16'384u);
  EXPECT_EQ(frame_data_bytes("net_memif0,bsize=16384,zero-copy=yes", 1500), 16'384u);
}

TEST_F(DpdkTransportTest, EveryCounterGroupIsRegistered) {
  open();
  Registry registry;
  a->register_counters(registry, "n1");
  std::vector<std::string> stages;
  for (const Registry::Group& group : registry.groups()) stages.push_back(group.stage);
  EXPECT_EQ(stages, (std::vector<std::string>{"transport", "transmit_queue", "packet",
                                              "shared_port", "net_stack", "device"}));
}

TEST_F(DpdkTransportTest, TheMemoryPlanIsASumThatHolds) {
  const MemoryPlan plan = plan_dpdk_memory(test_config("net_null0", kA, 9000));
  std::uint64_t sum = 0;
  for (const MemoryPlan::Term& term : plan.terms) sum += term.count * term.bytes_each;
  EXPECT_EQ(plan.bytes(), sum);
  for (const char* device : {"net_null0", "net_af_xdp0", "net_memif0,zero-copy=yes"}) {
    const FrameCounts counts = frame_counts(test_config(device, kA));
    std::uint64_t frames = 0;
    for (const MemoryPlan::Term& term : plan_dpdk_memory(test_config(device, kA)).terms) {
      frames += term.count;
    }
    EXPECT_EQ(frames, counts.rx + counts.tx);
  }
  auto pool = MbufPool::create("plan_check", 1000, 9018);
  ASSERT_TRUE(pool);
  const rte_mempool* mempool = pool->get();
  const std::uint64_t real = mempool->header_size + mempool->elt_size + mempool->trailer_size;
  EXPECT_LE(real, MbufPool::mbuf_bytes(9018, true));
}

}  // namespace
}  // namespace annulus::dataplane
