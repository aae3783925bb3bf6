// Slow statistics, link loss, hangs, resets and recoveries. No virtual device has these faults, so
// this program defines some of DPDK's functions itself and passes their calls on to DPDK.
#include "dataplane/dpdk/device_monitor.h"

#include <dlfcn.h>
#include <gtest/gtest.h>

#include <functional>
#include <map>

#include "dataplane/dpdk/test_ports.h"

namespace {

std::atomic<bool> statistics_blocked{false};
std::atomic<bool> statistics_waiting{false};
/// Each raises an event of the port that was opened last.
std::map<rte_eth_event_type, std::function<void()>> raise_event;
/// Whether ports claim to be those of ena, with checksum offloads.
bool plays_ena = false;

}  // namespace

extern "C" int rte_eth_stats_get(std::uint16_t port, rte_eth_stats* stats) {
  // The wait is bounded so that a call on the polling thread fails the test instead of hanging it.
  for (int waited_ms = 0; statistics_blocked && waited_ms < 20'000; ++waited_ms) {
    statistics_waiting = true;
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  statistics_waiting = false;
  return reinterpret_cast<decltype(&rte_eth_stats_get)>(dlsym(RTLD_NEXT, __func__))(port, stats);
}

extern "C" int rte_eth_dev_callback_register(std::uint16_t port, rte_eth_event_type event,
                                             rte_eth_dev_cb_fn callback, void* argument) {
  raise_event[event] = [=] { callback(port, event, argument, nullptr); };
  const auto real =
      reinterpret_cast<decltype(&rte_eth_dev_callback_register)>(dlsym(RTLD_NEXT, __func__));
  return real(port, event, callback, argument);
}

extern "C" int rte_eth_dev_info_get(std::uint16_t port, rte_eth_dev_info* info) {
  const int result =
      reinterpret_cast<decltype(&rte_eth_dev_info_get)>(dlsym(RTLD_NEXT, __func__))(port, info);
  if (!plays_ena) return result;
  info->driver_name = "net_ena";
  info->tx_offload_capa |= RTE_ETH_TX_OFFLOAD_IPV4_CKSUM | RTE_ETH_TX_OFFLOAD_UDP_CKSUM;
  return result;
}

extern "C" int rte_eth_dev_set_mtu(std::uint16_t port, std::uint16_t mtu) {
  if (plays_ena) return 0;
  return reinterpret_cast<decltype(&rte_eth_dev_set_mtu)>(dlsym(RTLD_NEXT, __func__))(port, mtu);
}

namespace annulus::dataplane {
namespace {

class DeviceMonitorTest : public testing::Test {
 protected:
  void SetUp() override {
    open_ports();
    ASSERT_TRUE(eventually([&] { return frame_passes(); }));
  }
  void open_ports() {
    start_test_eal();
    const auto [first, second] = joined_ports();
    peer = open_dpdk_transport(test_config(first, {0x0a4d0001, 4000})).value();
    watched = open_dpdk_transport(test_config(second, {0x0a4d0002, 4000})).value();
    ASSERT_EQ(rte_eth_dev_get_port_by_name(second.c_str(), &port_id), 0);
    watched->register_counters(registry, "watched");
  }
  void TearDown() override { statistics_blocked = plays_ena = false; }

  /// Polls both ports, with a clock that runs ten times too fast, until the condition holds.
  bool eventually(const std::function<bool()>& condition) {
    for (int waited_ms = 0; waited_ms < 30'000; ++waited_ms) {
      now += 10 * kMillisecond;
      std::array<RxFrame, 64> frames;
      watched->receive(now, frames);
      peer->receive(now, frames);
      if (condition()) return true;
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    return false;
  }
  void send() {
    TxFrame frame{.to = peer->endpoint(), .head = std::as_bytes(std::span{"hello"})};
    watched->transmit(now, {&frame, 1});
  }
  bool frame_passes() {
    send();
    std::array<RxFrame, 64> frames;
    return peer->receive(now, frames) > 0;
  }
  std::uint64_t counted(const std::string& name) const {
    for (const Registry::Group& group : registry.groups()) {
      const auto found = std::find(group.names.begin(), group.names.end(), name);
      if (found != group.names.end()) return group.values[found - group.names.begin()].get();
    }
    ADD_FAILURE() << name;
    return 0;
  }

  std::unique_ptr<Transport> peer;
  std::unique_ptr<Transport> watched;
  std::uint16_t port_id = 0;
  Registry registry;
  Nanos now = 0;
};

TEST_F(DeviceMonitorTest, FramesPassWhileStatisticsAreBeingRead) {
  statistics_blocked = true;
  ASSERT_TRUE(eventually([] { return statistics_waiting.load(); }));
  for (int i = 0; i < 100; ++i) {
    now += kSecond;
    std::array<RxFrame, 64> frames;
    watched->receive(now, frames);
    ASSERT_TRUE(frame_passes());
  }
  EXPECT_TRUE(statistics_waiting);
}

TEST_F(DeviceMonitorTest, LinkLossIsLoggedCountedAndFollowedByAnnouncements) {
  ASSERT_TRUE(watched->join({0xef4d0001, 4100}).ok());
  ASSERT_TRUE(eventually([&] { return counted("igmp_reports_sent") == 2; }));
  testing::internal::CaptureStderr();
  EXPECT_EQ(rte_eth_dev_set_link_down(port_id), 0);
  EXPECT_TRUE(eventually([&] { return counted("link_losses") == 1; }));
  for (std::uint32_t i = 0; i < kTestRingFrames + 10; ++i) send();
  EXPECT_FALSE(watched->transmit_queue_full()) << "nothing waits for a link that is down";
  EXPECT_EQ(rte_eth_dev_set_link_up(port_id), 0);
  EXPECT_TRUE(eventually([&] { return counted("igmp_reports_sent") == 4; }));
  EXPECT_EQ(counted("link_recoveries"), 1u);
  const std::string log = testing::internal::GetCapturedStderr();
  EXPECT_NE(log.find("the link is down"), std::string::npos) << log;
}

TEST_F(DeviceMonitorTest, ARequestedResetRestartsTheDevice) {
  {
    const ControlLock control;
    ASSERT_EQ(rte_eth_dev_stop(port_id), 0);  // As a driver does whose device has failed.
  }
  raise_event.at(RTE_ETH_EVENT_INTR_RESET)();
  // DPDK prints a stack trace for each poll of a stopped port.
  for (int waited_ms = 0; waited_ms < 10'000 && counted("link_recoveries") == 0; ++waited_ms) {
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  EXPECT_TRUE(eventually([&] { return frame_passes(); }));
  EXPECT_EQ(counted("link_recoveries"), 1u);
  EXPECT_EQ(counted("resets"), 1u);
  EXPECT_EQ(counted("reset_failures"), 0u);
}

TEST_F(DeviceMonitorTest, APortThatHangsSilentlyIsReset) {
  // Starting the port again puts the driver's own function back.
  rte_eth_fp_ops[port_id].tx_pkt_burst = [](void*, rte_mbuf**, std::uint16_t) -> std::uint16_t {
    return 0;
  };
  EXPECT_TRUE(eventually([&] {
    send();
    return counted("link_recoveries") == 1;
  }));
  EXPECT_TRUE(eventually([&] { return frame_passes(); }));
  EXPECT_EQ(counted("hangs"), 1u);
  EXPECT_EQ(counted("out_of_service"), 0u);
}

TEST_F(DeviceMonitorTest, TheDeviceIsLeftAloneWhileItsDriverRecovers) {
  raise_event.at(RTE_ETH_EVENT_ERR_RECOVERING)();
  ASSERT_TRUE(eventually([&] { return counted("out_of_service") == 1; }));
  raise_event.at(RTE_ETH_EVENT_INTR_RESET)();
  std::this_thread::sleep_for(std::chrono::milliseconds(300));
  EXPECT_EQ(counted("resets"), 0u);
  raise_event.at(RTE_ETH_EVENT_RECOVERY_SUCCESS)();
  EXPECT_TRUE(eventually([&] { return counted("link_recoveries") == 1; }));
  EXPECT_TRUE(eventually([&] { return frame_passes(); }));
  EXPECT_EQ(counted("out_of_service"), 0u);
  EXPECT_EQ(counted("failed"), 0u);
}

TEST_F(DeviceMonitorTest, AFailedRecoveryIsReported) {
  raise_event.at(RTE_ETH_EVENT_ERR_RECOVERING)();
  raise_event.at(RTE_ETH_EVENT_RECOVERY_FAILED)();
  EXPECT_TRUE(eventually([&] { return counted("failed") == 1; }));
  EXPECT_EQ(counted("out_of_service"), 1u);
  EXPECT_EQ(counted("resets"), 0u);
}

class EnaTest : public DeviceMonitorTest {
 protected:
  void SetUp() override {
    plays_ena = true;
    open_ports();
    rte_eth_fp_ops[port_id].tx_pkt_prepare = &prepare;
  }

  /// Does what the card would, so a frame that misses this arrives with a wrong IP checksum.
  static std::uint16_t prepare(void* /*queue*/, rte_mbuf** frames, std::uint16_t count) {
    for (std::uint16_t i = 0; i < count; ++i) {
      if ((frames[i]->ol_flags & RTE_MBUF_F_TX_UDP_CKSUM) == 0) continue;
      if (std::exchange(refuses_next_, false)) return i;
      auto& headers = *rte_pktmbuf_mtod(frames[i], UdpHeaders*);
      EXPECT_EQ(headers.udp.checksum, 0);
      headers.ip.checksum = ipv4_checksum(headers.ip);
    }
    return count;
  }
  static inline bool refuses_next_ = false;
};

TEST_F(EnaTest, TheDriverPreparesEachFrameAndOneThatItRefusesIsDropped) {
  ASSERT_TRUE(eventually([&] { return frame_passes(); }));
  refuses_next_ = true;
  EXPECT_FALSE(frame_passes());
  EXPECT_TRUE(frame_passes());
  EXPECT_TRUE(eventually([&] { return counted("tx_drop_error") == 1; }));
}

}  // namespace
}  // namespace annulus::dataplane
