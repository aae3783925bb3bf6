// The hub with two memif clients, all in this process: a port with two roles, and a lone sender.
#include "dataplane/dpdk/software_switch.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <thread>

#include "dataplane/dpdk/test_ports.h"

namespace annulus::dataplane {
namespace {

class HubTest : public testing::Test {
 protected:
  static constexpr std::array<Endpoint, 2> kRoles{{{0x0a4d0001, 4000}, {0x0a4d0001, 4001}}};
  static constexpr Endpoint kSender{0x0a4d0002, 4000};

  void SetUp() override {
    start_test_eal();
    open_hub();
    roles = open_dpdk_transports(client(1, {}), kRoles).value();
    sender = open_dpdk_transport(client(2, kSender)).value();
    ASSERT_TRUE(await_delivery());
  }
  void TearDown() override {
    roles.clear();
    sender.reset();
    hub.reset();
    std::filesystem::remove_all(directory);
  }

  void open_hub() {
    auto opened = open_software_switch({.directory = directory, .ports = 2, .mtu = 1500});
    ASSERT_TRUE(opened) << opened.error().message;
    hub = std::move(opened).value();
  }
  /// memif knows sockets by their path, so a client of the same process has to spell it otherwise.
  DpdkConfig client(int port, const Endpoint& endpoint) const {
    const std::string number = std::to_string(port);
    return test_config(
        "net_memif10" + number + ",role=client,socket=" + directory + "/./" + number + ".sock",
        endpoint);
  }
  void send(const Endpoint& to) {
    TxFrame frame{.to = to, .head = std::as_bytes(std::span{"hello"})};
    sender->transmit(clock.now(), {&frame, 1});
    hub->poll(clock.now(), 32);
  }
  std::uint32_t poll(Transport& transport) {
    std::array<RxFrame, 32> frames;
    return transport.receive(clock.now(), frames);
  }
  /// Sends to the second role until a frame arrives.
  bool await_delivery() {
    for (int waited_ms = 0; waited_ms < 20'000; ++waited_ms) {
      send(kRoles[1]);
      poll(*sender);
      if (poll(*roles[1]) > 0) return true;
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    return false;
  }

  const std::string directory =
      std::filesystem::temp_directory_path() / ("annulus_hub_" + std::to_string(getpid()));
  TscClock clock;
  std::unique_ptr<SoftwareSwitch> hub;
  std::vector<std::unique_ptr<Transport>> roles;
  std::unique_ptr<Transport> sender;
};

TEST_F(HubTest, AllFramesThatRolesAdvertiseWaitForThem) {
  // Room for the announcements that both ports send during their first second.
  const std::uint32_t frames = roles[0]->receive_queue_frames() - 2;
  ASSERT_GT(frames, 500U);
  for (std::uint32_t i = 0; i < frames; ++i) {
    for (const Endpoint& role : kRoles) send(role);
  }
  for (const auto& role : roles) {
    std::uint32_t received = 0;
    for (int turn = 0; turn < 200; ++turn) {
      received += poll(*role);
      hub->poll(clock.now(), 32);
    }
    EXPECT_EQ(received, frames);
  }
  EXPECT_EQ(hub->port_counters(1)[SwitchCounter::kTxDropFull].get(), 0U);
}

TEST_F(HubTest, ASharedPortFindsAReplacedHubWhileItsRolesKeepPolling) {
  const std::jthread busy([&](const std::stop_token& stop) {
    for (; !stop.stop_requested(); std::this_thread::sleep_for(std::chrono::microseconds(20))) {
      TxFrame frame{.to = kSender, .head = std::as_bytes(std::span{"hello"})};
      roles[0]->transmit(clock.now(), {&frame, 1});
      poll(*roles[0]);
    }
  });
  hub.reset();
  open_hub();
  EXPECT_TRUE(await_delivery());
}

}  // namespace
}  // namespace annulus::dataplane
