// The hub with two memif clients, all in this process: a port with two roles, and a lone sender.
#include "dataplane/dpdk/software_switch.h"

#include <gtest/gtest.h>
#include <poll.h>
#include <unistd.h>

#include <filesystem>
#include <thread>

#include "dataplane/dpdk/bypass/bypass_memory.h"
#include "dataplane/dpdk/bypass/bypass_port.h"
#include "dataplane/dpdk/test_ports.h"
#include "dataplane/loop_hints.h"

namespace annulus::dataplane {
namespace {

class HubTest : public testing::Test {
 protected:
  static constexpr std::array<Endpoint, 2> kRoles{{{0x0a4d0001, 4000}, {0x0a4d0001, 4001}}};
  static constexpr Endpoint kSender{0x0a4d0002, 4000};

  void SetUp() override {
    start_test_eal();
    open_hub();
    DpdkConfig shared = client(1, {});
    shared.waiting_roles = kRoles.size();
    roles = open_dpdk_transports(shared, kRoles).value();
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
  /// Returns once a frame arrives without a turn of the hub.
  bool await_bypass() {
    for (int waited_ms = 0; waited_ms < 20'000; ++waited_ms) {
      if (!await_delivery()) return false;
      hub->poll(clock.now(), 32);
      poll(*roles[1]);
      if (arrives_without_hub()) return true;
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    return false;
  }
  bool arrives_without_hub() {
    TxFrame frame{.to = kRoles[1], .head = std::as_bytes(std::span{"hello"})};
    sender->transmit(clock.now(), {&frame, 1});
    return poll(*roles[1]) == 1;
  }
  /// Returns how many frames the role receives while the hub forwards all that it holds.
  std::uint32_t drain(Transport& role) {
    std::uint32_t received = 0;
    for (int turn = 0; turn < 200; ++turn) {
      received += poll(role);
      hub->poll(clock.now(), 32);
    }
    return received;
  }
  bool is_woken() const {
    pollfd bell{roles[0]->wait_descriptor(), POLLIN, 0};
    return ::poll(&bell, 1, 0) == 1;
  }
  /// Leaves the roles where a core would go to sleep.
  void settle() {
    for (const auto& role : roles) drain(*role);
    for (const auto& role : roles) {
      poll(*role);
      role->flush(clock.now());
    }
    ASSERT_FALSE(is_woken());
  }
  void expect_wake_for_each_frame() {
    for (int i = 0; i < 3; ++i) {
      settle();
      send(kRoles[1]);
      EXPECT_TRUE(is_woken());
      EXPECT_EQ(poll(*roles[1]), 1U);
    }
  }
  void expect_room_for_advertised_frames() {
    // Room for the announcements that both ports send during their first second.
    const std::uint32_t frames = roles[0]->receive_queue_frames() - 2;
    ASSERT_GT(frames, 500U);
    for (std::uint32_t i = 0; i < frames; ++i) {
      for (const Endpoint& role : kRoles) send(role);
    }
    for (const auto& role : roles) EXPECT_EQ(drain(*role), frames);
    EXPECT_EQ(hub->port_counters(1)[SwitchCounter::kTxDropFull].get(), 0U);
  }

  const std::string directory =
      std::filesystem::temp_directory_path() / ("annulus_hub_" + std::to_string(getpid()));
  TscClock clock;
  std::unique_ptr<SoftwareSwitch> hub;
  std::vector<std::unique_ptr<Transport>> roles;
  std::unique_ptr<Transport> sender;
};

TEST_F(HubTest, AllFramesThatRolesAdvertiseWaitForThem) {
  hub->faults(2, 1).reorder = 1;  // It delays nothing, but closes the bypass.
  drain(*roles[1]);
  expect_room_for_advertised_frames();
}

TEST_F(HubTest, AllFramesThatRolesAdvertiseWaitInTheBypass) {
  ASSERT_TRUE(await_bypass());
  expect_room_for_advertised_frames();
}

TEST_F(HubTest, AFaultClosesTheBypassAtOnceAndUntilItIsCleared) {
  ASSERT_TRUE(await_bypass());
  hub->faults(2, 1).cut = true;
  for (int i = 0; i < 3; ++i) {
    EXPECT_FALSE(arrives_without_hub());
    std::this_thread::sleep_for(std::chrono::milliseconds(2));
    EXPECT_EQ(drain(*roles[1]), 0U);
    EXPECT_FALSE(hub->is_bypassed());
  }
  hub->faults(2, 1) = {};
  EXPECT_TRUE(await_bypass());
}

TEST_F(HubTest, AFrameWakesItsPortAroundTheHubAndThroughIt) {
  EXPECT_EQ(sender->wait_descriptor(), -1);
  ASSERT_TRUE(await_bypass());
  expect_wake_for_each_frame();
  hub->faults(2, 1).reorder = 1;
  expect_wake_for_each_frame();
}

TEST_F(HubTest, APortThatStaysAwakeIsRungOnlyOnce) {
  ASSERT_TRUE(await_bypass());
  settle();
  loop_hints.stays_awake = true;
  for (const bool is_first : {true, false, false}) {
    send(kRoles[1]);
    EXPECT_EQ(is_woken(), is_first);
    EXPECT_EQ(drain(*roles[1]), 1U);
  }
  loop_hints = {};
  expect_wake_for_each_frame();
}

TEST_F(HubTest, ALastLookThatFindsAFrameStillAsksToBeWoken) {
  ASSERT_TRUE(await_bypass());
  settle();
  loop_hints.stays_awake = true;
  send(kRoles[1]);
  EXPECT_EQ(drain(*roles[1]), 1U);
  loop_hints = {};
  send(kRoles[1]);  // A link may keep it to itself, so that the core has no work and sleeps.
  EXPECT_EQ(poll(*roles[1]), 1U);
  send(kRoles[1]);
  EXPECT_TRUE(is_woken());
}

TEST_F(HubTest, APortLooksOnceMoreAfterItHasAskedToBeWoken) {
  ASSERT_TRUE(await_bypass());
  settle();
  // The first look ends after eight bursts for nobody, as if the last frame came just after it.
  for (std::uint32_t i = 0; i < 8 * kBurstFrames; ++i) send({kRoles[1].address, 4999});
  send(kRoles[1]);
  EXPECT_EQ(poll(*roles[1]), 1U);
}

TEST_F(HubTest, APortWithoutItsHubLooksByItselfAndSilencesItsBell) {
  ASSERT_TRUE(await_bypass());
  settle();
  hub.reset();
  const auto looks_by_itself = [&] {
    const Nanos now = clock.now();
    return roles[1]->flush(now) < now + kMillisecond;
  };
  for (int waited_ms = 0; waited_ms < 5'000 && !looks_by_itself(); ++waited_ms) {
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  ASSERT_TRUE(looks_by_itself());
  DoorbellRinger(directory, 2).ring(0);  // as a peer that has not yet missed the hub
  ASSERT_TRUE(is_woken());
  poll(*roles[1]);
  EXPECT_FALSE(is_woken());
}

TEST(BypassPort, ARingThatComesLateIsSilenced) {
  std::string directory = testing::TempDir() + "bell-XXXXXX";
  ASSERT_NE(mkdtemp(directory.data()), nullptr);
  const auto memory = BypassMemory::create(directory, 2, 2'048);
  ASSERT_NE(memory, nullptr);
  BypassPort port(BypassMemory::attach(directory), directory, 0, nullptr);
  const Doorbell bell = port.open_doorbell().value();
  const auto is_silent_after = [&](int empty_polls) {
    DoorbellRinger(directory, 2).ring(0);
    for (int i = 0; i < empty_polls; ++i) port.request_wake(bell);
    return bell.silence() == 0;
  };
  EXPECT_TRUE(is_silent_after(1'024));
  memory->port(0).wants_wake = false;  // The sender is interrupted before it rings.
  EXPECT_TRUE(port.request_wake(bell));
  EXPECT_TRUE(is_silent_after(1));
  EXPECT_TRUE(is_silent_after(1'024)) << "a ring that the port no longer expects";
  std::filesystem::remove_all(directory);
}

TEST_F(HubTest, TheSameDescriptorWakesAPortAfterItsHubIsReplaced) {
  const int descriptor = roles[0]->wait_descriptor();
  hub.reset();
  open_hub();
  ASSERT_TRUE(await_bypass());
  EXPECT_EQ(roles[0]->wait_descriptor(), descriptor);
  expect_wake_for_each_frame();
}

TEST_F(HubTest, ARoleThatFeedsAnotherKeepsTheCoreAwake) {
  ASSERT_TRUE(await_bypass());
  settle();
  const Nanos now = clock.now();
  send(kRoles[0]);
  EXPECT_EQ(poll(*roles[1]), 0U);
  EXPECT_EQ(roles[1]->flush(now), now);
  EXPECT_EQ(roles[1]->flush(now), kNever);
  TxFrame frame{.to = kRoles[0], .head = std::as_bytes(std::span{"hello"})};
  roles[1]->transmit(now, {&frame, 1});
  EXPECT_EQ(roles[1]->flush(now), now);
  EXPECT_EQ(poll(*roles[0]), 2U);
}

TEST_F(HubTest, ItsCountersIncludeTheBypass) {
  ASSERT_TRUE(await_bypass());
  const auto counts = [&] {
    return std::array{hub->port_counters(2)[SwitchCounter::kRxBypassed].get(),
                      hub->port_counters(2)[SwitchCounter::kRxFrames].get(),
                      hub->port_counters(1)[SwitchCounter::kTxFrames].get(),
                      hub->port_counters(2)[SwitchCounter::kRxBytes].get(),
                      hub->port_counters(1)[SwitchCounter::kTxBytes].get()};
  };
  const auto before = counts();
  ASSERT_TRUE(arrives_without_hub());
  constexpr std::uint64_t kBytes = 60;  // The short frame is padded.
  EXPECT_EQ(counts(), (std::array{before[0] + 1, before[1] + 1, before[2] + 1, before[3] + kBytes,
                                  before[4] + kBytes}));
}

TEST_F(HubTest, WhatTheBypassHasNoRoomForGoesThroughTheHub) {
  ASSERT_TRUE(await_bypass());
  constexpr std::uint32_t kFrames = BypassMemory::kRingFrames + 100;
  for (std::uint32_t i = 0; i < kFrames; ++i) send(kRoles[1]);
  EXPECT_EQ(drain(*roles[1]), kFrames);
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
  EXPECT_TRUE(await_bypass());
}

}  // namespace
}  // namespace annulus::dataplane
