// Three roles that share one port, and a remote peer with a port of its own.
#include "dataplane/dpdk/dpdk_port.h"

#include <gtest/gtest.h>

#include <cstring>
#include <map>
#include <thread>

#include "dataplane/dpdk/frame_memory.h"
#include "dataplane/dpdk/test_ports.h"

namespace annulus::dataplane {
namespace {

class SharedPortTest : public testing::Test {
 protected:
  static constexpr std::array<Endpoint, 3> kRoles{
      {{0x0a4d0001, 4000}, {0x0a4d0001, 4001}, {0x0a4d0001, 4002}}};
  static constexpr Endpoint kRemote{0x0a4d0002, 4000};
  static constexpr Endpoint kAll{0xef4d0001, 4100};

  /// Opens both ports and lets them learn each other's hardware address.
  void open(unsigned tx_queues = 1, bool has_receiver_stage = false) {
    start_test_eal();
    const auto [first, second] = joined_ports(tx_queues);
    DpdkConfig config = test_config(first, {});
    config.has_receiver_stage = has_receiver_stage;
    auto shared = open_dpdk_transports(config, kRoles, &receiver);
    ASSERT_TRUE(shared) << shared.error().message;
    auto alone = open_dpdk_transport(test_config(second, kRemote));
    ASSERT_TRUE(alone) << alone.error().message;
    roles = std::move(shared).value();
    remote = std::move(alone).value();
    ASSERT_EQ(rte_eth_dev_get_port_by_name(first.c_str(), &port_id), 0);
    roles[0]->register_counters(registry, "server");
    send(*roles[0], kRemote, 0);
    poll(*remote);
    if (receiver != nullptr) receiver->poll(0, 1);
    poll(*roles[0]);
    poll(*remote);
  }
  static void send(Transport& from, const Endpoint& to, std::uint32_t number) {
    TxFrame frame{.to = to, .head = std::as_bytes(std::span{&number, 1})};
    from.transmit(0, {&frame, 1});
  }
  static std::vector<RxFrame> poll(Transport& transport, std::size_t most = 64, Nanos now = 0) {
    std::vector<RxFrame> frames(most);
    frames.resize(transport.receive(now, frames));
    return frames;
  }
  static std::uint32_t number_of(const RxFrame& frame) {
    std::uint32_t number = 0;
    std::memcpy(&number, frame.head.data(), sizeof number);
    return number;
  }
  std::uint64_t counted(const std::string& name) const {
    for (const Registry::Group& group : registry.groups()) {
      for (std::size_t i = 0; i < group.names.size(); ++i) {
        if (group.names[i] == name) return group.values[i].get();
      }
    }
    ADD_FAILURE() << name;
    return 0;
  }
  std::uint64_t device_frames_sent() const {
    rte_eth_stats stats;
    const ControlLock control;
    CHECK(rte_eth_stats_get(port_id, &stats) == 0);
    return stats.opackets;
  }
  static void exchange_with_all(Transport& self, const std::vector<Endpoint>& peers);

  std::shared_ptr<Stage> receiver;
  std::vector<std::unique_ptr<Transport>> roles;
  std::unique_ptr<Transport> remote;
  std::uint16_t port_id = 0;
  Registry registry;
};

TEST_F(SharedPortTest, CountsWhatCrossesTheDeviceAndHowManyFramesWaitedThere) {
  open();
  const std::uint64_t packets = counted("rx_packets");
  for (std::uint32_t i = 0; i < 40; ++i) send(*remote, kRoles[0], i);
  EXPECT_EQ(poll(*roles[0]).size(), 40U);
  send(*remote, kRoles[0], 0);
  poll(*roles[0]);
  EXPECT_EQ(counted("rx_packets"), packets + 41);
  const auto histograms = registry.histograms();
  const auto backlogs =
      std::ranges::find(histograms, "rx_queue_frames", &Registry::NamedHistogram::name);
  ASSERT_NE(backlogs, histograms.end());
  EXPECT_EQ(backlogs->histogram->snapshot().max, 40U);

  const std::uint64_t bytes = counted("bytes");
  send(*roles[0], kRoles[1], 1);
  send(*roles[0], kRemote, 2);
  EXPECT_EQ(counted("bytes"), bytes + sizeof(UdpHeaders) + sizeof(std::uint32_t));
}

TEST_F(SharedPortTest, AThreadThatOnlyFreesFramesGetsACache) {
  open();
  send(*remote, kRoles[0], 1);
  std::vector<RxFrame> frames = poll(*roles[0]);
  ASSERT_EQ(frames.size(), 1U);
  std::thread([&frames] {
    frames.clear();
    EXPECT_NE(rte_lcore_id(), LCORE_ID_ANY);
  }).join();
}

TEST_F(SharedPortTest, FewerReceiveQueuesThanAskedForAreLogged) {
  start_test_eal();
  DpdkConfig config = test_config(joined_ports(1).first, {});
  config.rx_queues = 3;
  testing::internal::CaptureStderr();
  const auto opened = open_dpdk_transports(config, kRoles, &receiver);
  const std::string log = testing::internal::GetCapturedStderr();
  ASSERT_TRUE(opened) << opened.error().message;
  EXPECT_NE(log.find("grants 1 of 3 receive queues"), std::string::npos) << log;
}

TEST_F(SharedPortTest, FewerReceiveQueuesThanALayoutWouldLikeAreNotLogged) {
  start_test_eal();
  DpdkConfig config = test_config(joined_ports(1).first, {});
  config.rx_queues = 3;
  config.expects_rx_queues = false;
  testing::internal::CaptureStderr();
  EXPECT_TRUE(open_dpdk_transports(config, kRoles, &receiver));
  EXPECT_EQ(testing::internal::GetCapturedStderr().find("receive queues"), std::string::npos);
}

TEST_F(SharedPortTest, ShortFramesArePaddedWithZerosAndTaggedWhicheverStageSendsThem) {
  start_test_eal();
  const auto [first, second] = joined_ports();
  DpdkConfig config = test_config(first, {});
  config.has_receiver_stage = true;
  config.vlan = 7;
  roles = open_dpdk_transports(config, kRoles, &receiver).value();
  remote = open_dpdk_transport(test_config(second, kRemote)).value();
  ASSERT_EQ(rte_eth_dev_get_port_by_name(second.c_str(), &port_id), 0);
  receiver->poll(0, 1);  // The net stack announces the port's address.
  send(*roles[0], kAll, 1);
  std::array<rte_mbuf*, 32> burst;
  const auto frames = std::span(burst).first(rte_eth_rx_burst(port_id, 0, burst.data(), 32));
  EXPECT_GE(frames.size(), 2U);
  for (rte_mbuf* const frame : frames) {
    EXPECT_EQ(frame->data_len, 60 + sizeof(VlanTag));
    EXPECT_EQ(rte_pktmbuf_mtod(frame, const EthernetHeader*)->type, kEtherTypeVlan);
    const std::span padding(rte_pktmbuf_mtod_offset(frame, const std::uint8_t*, 50), 14);
    EXPECT_EQ(std::ranges::count(padding, 0), 14);
    rte_pktmbuf_free(frame);
  }
}

TEST_F(SharedPortTest, FramesReachTheRoleOfTheirUdpPortInOrderWhoeverPolls) {
  open();
  for (std::uint32_t i = 0; i < 40; ++i) send(*remote, kRoles[1], i);
  send(*remote, {kRoles[0].address, 9}, 0);
  EXPECT_TRUE(poll(*roles[0]).empty());
  for (std::uint32_t i = 40; i < 80; ++i) send(*remote, kRoles[1], i);
  for (std::uint32_t i = 0; i < 80; ++i) {
    const auto frames = poll(*roles[1], 1);
    ASSERT_EQ(frames.size(), 1u);
    EXPECT_EQ(number_of(frames[0]), i);
    EXPECT_EQ(frames[0].from, kRemote);
  }
  EXPECT_TRUE(poll(*roles[2]).empty());
  EXPECT_EQ(counted("rx_drop_foreign_port"), 1u);
}

TEST_F(SharedPortTest, RolesLeaveTheQueueToAReceiverStageForAsLongAsThatPolls) {
  open(1, true);
  for (std::uint32_t i = 0; i < 40; ++i) send(*remote, kRoles[i % 2], i);
  EXPECT_TRUE(poll(*roles[0]).empty());
  EXPECT_EQ(receiver->poll(0, 1).work, 40U);
  EXPECT_EQ(poll(*roles[0]).size(), 20U);
  EXPECT_EQ(poll(*roles[1]).size(), 20U);

  send(*remote, kRoles[0], 0);
  send(*remote, kRoles[1], 0);
  EXPECT_EQ(poll(*roles[0], 64, kMillisecond).size(), 1U);
  EXPECT_EQ(poll(*roles[1]).size(), 1U);
}

TEST_F(SharedPortTest, OneArpExchangeServesAllRoles) {
  open();
  const std::uint64_t requests = counted("arp_requests_sent");
  send(*roles[2], kRemote, 7);
  const auto frames = poll(*remote);
  ASSERT_EQ(frames.size(), 1u);
  EXPECT_EQ(frames[0].from, kRoles[2]);
  EXPECT_EQ(counted("arp_requests_sent"), requests);
}

TEST_F(SharedPortTest, FramesBetweenRolesBypassTheDevice) {
  open();
  const std::uint64_t before = device_frames_sent();
  BufferPool pool(1, 1'000);
  const std::uint32_t head = 5;
  TxFrame frame{
      .to = kRoles[2], .head = std::as_bytes(std::span{&head, 1}), .payload = pool.allocate()};
  frame.payload.truncate(1'000);
  std::memset(frame.payload.mutable_data(), 0x5a, 1'000);
  roles[1]->transmit(0, {&frame, 1});
  EXPECT_TRUE(pool.allocate()) << "a frame that waits does not pin its sender's payload";
  const auto frames = poll(*roles[2]);
  ASSERT_EQ(frames.size(), 1u);
  EXPECT_EQ(frames[0].from, kRoles[1]);
  EXPECT_EQ(number_of(frames[0]), head);
  ASSERT_EQ(frames[0].head.size(), 1'004u);
  EXPECT_EQ(frames[0].head.bytes().back(), std::byte{0x5a});
  EXPECT_EQ(device_frames_sent(), before);
}

TEST_F(SharedPortTest, MulticastIsSharedByTheRolesThatJoined) {
  open();
  for (Transport* member : {roles[0].get(), roles[1].get(), remote.get()}) {
    ASSERT_TRUE(member->join(kAll).ok());
  }
  for (Transport* sender : {remote.get(), roles[2].get()}) {
    send(*sender, kAll, 1);
    const auto first = poll(*roles[0]);
    const auto second = poll(*roles[1]);
    ASSERT_EQ(first.size(), 1u);
    ASSERT_EQ(second.size(), 1u);
    EXPECT_EQ(first[0].head.data(), second[0].head.data());
    EXPECT_TRUE(poll(*roles[2]).empty());
  }
  EXPECT_EQ(poll(*remote).size(), 1u);
  send(*roles[0], kAll, 2);
  EXPECT_TRUE(poll(*roles[0]).empty()) << "multicast does not come back to its sender";
  EXPECT_EQ(poll(*roles[1]).size(), 1u);
  EXPECT_EQ(poll(*remote).size(), 1u);
}

TEST_F(SharedPortTest, AMutedRoleGetsUnicastButNoMulticast) {
  open();
  for (const auto& role : roles) ASSERT_TRUE(role->join(kAll).ok());
  roles[1]->mute_groups(true);
  send(*remote, kAll, 1);
  send(*roles[2], kAll, 2);
  send(*remote, kRoles[1], 3);
  EXPECT_EQ(poll(*roles[0]).size(), 2u);
  EXPECT_EQ(poll(*roles[1]).size(), 1u);
  roles[1]->mute_groups(false);
  send(*remote, kAll, 4);
  EXPECT_EQ(poll(*roles[1]).size(), 1u);
}

TEST_F(SharedPortTest, StalledAndDestroyedRolesHoldUpNobody) {
  open();
  for (const auto& role : roles) ASSERT_TRUE(role->join(kAll).ok());
  roles[2].reset();
  constexpr std::uint32_t kFrames = 10'000;  // Several times what any pool holds.
  for (std::uint32_t i = 0; i < kFrames; ++i) {
    send(*remote, kAll, i);
    send(*remote, kRoles[2], i);
    send(*roles[0], kRoles[1], i);
    send(*roles[0], kRoles[2], i);
    ASSERT_EQ(poll(*roles[0]).size(), 1u) << i;
  }
  const std::uint32_t ring = inbox_frames(test_config("", {}), 3);
  EXPECT_EQ(counted("rx_drop_inbox_full"), kFrames - ring);
  EXPECT_EQ(counted("tx_drop_full"), kFrames - ring);
  EXPECT_EQ(counted("tx_drop_no_buffer"), 0u);
  EXPECT_EQ(poll(*roles[1], kFrames).size(), 2 * ring);
}

TEST_F(SharedPortTest, RolesShareTheReceiveQueueThatTheyAdvertise) {
  open();
  EXPECT_EQ(remote->receive_queue_frames(), 256u);
  EXPECT_EQ(roles[1]->receive_queue_frames(), 256u / 3);
  DpdkConfig memif = test_config("net_memif0,role=client", kRemote);
  EXPECT_TRUE(device_to_open(memif).ends_with(",rsize=6,bsize=1536")) << device_to_open(memif);
  EXPECT_EQ(port_queue_frames(memif, 4'096), 64 + switch_queue_frames(1'500));
  EXPECT_EQ(port_queue_frames(test_config("net_af_packet0,framecnt=128", {}), 4'096), 128u);
}

TEST(QueueShareTest, FurtherProxyThreadsTakeNothingFromAcceptorsAndReplicas) {
  for (std::uint32_t further = 0; further <= 11; ++further) {
    const DpdkConfig config{.member_roles = 2, .further_thread_roles = further};
    const std::uint32_t roles = 5 + further;
    std::uint32_t sum = 0;
    for (std::uint32_t role = 0; role < roles; ++role) {
      const std::uint32_t share = queue_share(config, 1'024, roles, role);
      EXPECT_GE(share, role < 2 ? 204U : 44U) << further;
      EXPECT_LE(2 * share, inbox_frames(config, roles)) << further;
      sum += share;
    }
    EXPECT_LE(sum, 1'024U) << further;
  }
}

/// Sends numbered frames to all peers, at most 16 ahead of each, and expects theirs in order.
void SharedPortTest::exchange_with_all(Transport& self, const std::vector<Endpoint>& peers) {
  constexpr std::uint32_t kFrames = 3'000;
  std::map<Endpoint, std::uint32_t> sent;
  std::map<Endpoint, std::uint32_t> received;
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(60);
  for (bool done = false; !done; std::this_thread::yield()) {
    ASSERT_LT(std::chrono::steady_clock::now(), deadline);
    for (const RxFrame& frame : poll(self)) ASSERT_EQ(number_of(frame), received[frame.from]++);
    done = true;
    for (const Endpoint& peer : peers) {
      if (peer == self.endpoint()) continue;
      while (sent[peer] < std::min(received[peer] + 16, kFrames)) send(self, peer, sent[peer]++);
      done = done && received[peer] == kFrames;
    }
    done = self.flush(0) == kNever && done;
  }
}

TEST_F(SharedPortTest, ThreadsLoseNothingWithOwnOrSharedTransmitQueues) {
  for (const unsigned tx_queues : {1u, 3u}) {
    registry.remove("server");
    open(tx_queues);
    rte_eth_dev_info info;
    ASSERT_EQ(rte_eth_dev_info_get(port_id, &info), 0);
    EXPECT_EQ(info.nb_tx_queues, tx_queues);
    const std::vector<Endpoint> everybody{kRoles[0], kRoles[1], kRoles[2], kRemote};
    std::vector<std::jthread> threads;
    for (const auto& role : roles)
      threads.emplace_back([&] { exchange_with_all(*role, everybody); });
    exchange_with_all(*remote, everybody);
  }
}

}  // namespace
}  // namespace annulus::dataplane
