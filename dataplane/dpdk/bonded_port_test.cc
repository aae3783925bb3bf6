// Two bonds of DPDK's ring devices, whose members are joined in pairs. Those devices cannot change
// their address, which only a bond with LACP does without.
#include <gtest/gtest.h>
#include <rte_ethdev.h>

#include <thread>

#include "dataplane/dpdk/test_ports.h"

namespace annulus::dataplane {
namespace {

class BondedPortTest : public testing::Test {
 protected:
  void SetUp() override {
    start_test_eal();
    // The pools of an earlier test remain, under its bonds' names, while its rings hold frames.
    static int tests = 0;
    const std::string name = "net_bonding" + std::to_string(tests++);
    std::array<std::string, 2> devices = {name + "a,mode=4", name + "z,mode=4"};
    for (auto& link : links) {
      const auto [near, far] = joined_ports();
      link = {port_with_address(near), port_with_address(far)};
      devices[0] += ",member=" + near;
      devices[1] += ",member=" + far;
    }
    for (std::uint32_t i = 0; i < bonds.size(); ++i) {
      auto opened = open_dpdk_transport(test_config(devices[i], {0x0a4d0001 + i, 4000}));
      ASSERT_TRUE(opened) << opened.error().message;
      bonds[i] = std::move(opened).value();
    }
  }

  /// A ring device has no address, and LACP needs one.
  static std::uint16_t port_with_address(const std::string& name) {
    const ControlLock control;
    std::uint16_t port = 0;
    CHECK(rte_eth_dev_get_port_by_name(name.c_str(), &port) == 0);
    rte_ether_addr address{{2, 0, 0, 0, 1, static_cast<std::uint8_t>(port)}};
    CHECK(rte_eth_dev_mac_addr_add(port, &address, 0) == 0);
    return port;
  }

  static void set_link(const std::array<std::uint16_t, 2>& ends, bool is_up) {
    const ControlLock control;
    for (const std::uint16_t port : ends) {
      CHECK((is_up ? rte_eth_dev_set_link_up : rte_eth_dev_set_link_down)(port) == 0);
    }
  }

  /// Only the first bond sends frames of its own. Returns whether they arrive over that link.
  bool frames_pass_over(const std::array<std::uint16_t, 2>& link) {
    const auto arrivals = [&link] {
      const ControlLock control;
      rte_eth_stats stats{};
      CHECK(rte_eth_stats_get(link[1], &stats) == 0);
      return stats.ipackets;
    };
    const std::array<std::byte, 8> body{};
    std::array<RxFrame, 64> frames;
    for (const Nanos until = clock.now() + 60 * kSecond; clock.now() < until;) {
      TxFrame frame{.to = bonds[1]->endpoint(), .head = body};
      bonds[0]->transmit(clock.now(), {&frame, 1});
      bonds[0]->receive(clock.now(), frames);
      const std::uint64_t before = arrivals();
      if (bonds[1]->receive(clock.now(), frames) != 0 && arrivals() != before) return true;
      std::this_thread::sleep_for(std::chrono::milliseconds(5));
    }
    return false;
  }

  TscClock clock;
  std::array<std::array<std::uint16_t, 2>, 2> links{};  // The ports at the ends of each.
  std::array<std::unique_ptr<Transport>, 2> bonds;
};

TEST_F(BondedPortTest, SurvivesTheLossOfEitherLink) {
  for (std::size_t lost = 0; lost < links.size(); ++lost) {
    set_link(links[lost], false);
    EXPECT_TRUE(frames_pass_over(links[1 - lost])) << lost;
    set_link(links[lost], true);
  }
}

TEST_F(BondedPortTest, LogsAndCountsAMemberThatLosesItsLink) {
  Registry registry;
  bonds[0]->register_counters(registry, "server");
  const auto groups = registry.groups();
  const auto device = std::ranges::find(groups, "device", &Registry::Group::stage);
  const auto name = std::ranges::find(device->names, std::string_view("members_down"));
  const Counter& members_down = device->values[name - device->names.begin()];
  testing::internal::CaptureStderr();
  for (const bool is_up : {false, true}) {
    set_link(links[1], is_up);
    for (const Nanos until = clock.now() + 30 * kSecond;
         members_down.get() != (is_up ? 0 : 1) && clock.now() < until;) {
      std::this_thread::sleep_for(std::chrono::milliseconds(5));
    }
    EXPECT_EQ(members_down.get(), is_up ? 0U : 1U);
  }
  char member[RTE_ETH_NAME_MAX_LEN];
  EXPECT_EQ(rte_eth_dev_get_name_by_port(links[1][0], member), 0);
  const std::string log = testing::internal::GetCapturedStderr();
  EXPECT_NE(log.find(std::string("its member ") + member + " is down"), std::string::npos) << log;
}

}  // namespace
}  // namespace annulus::dataplane
