// Loss on UDP sockets: how much is dropped, and which packets are spared.
#include "perf/bench/harness/udp_loss.h"

#include <gtest/gtest.h>
#include <poll.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <csignal>

#include "dataplane/udp/udp_transport.h"

namespace annulus::bench {
namespace {

using dataplane::UdpTransport;

class UdpLossTest : public testing::Test {
 protected:
  static constexpr std::uint32_t kBurst = 20;
  static constexpr std::uint32_t kBursts = 200;
  static constexpr std::uint32_t kSent = kBurst * kBursts;

  struct Arrivals {
    std::uint32_t packets = 0;
    std::uint32_t partial_bursts = 0;
  };

  void SetUp() override {
    receiver = open_at(4'001);
    neighbour = open_at(4'002);
    ASSERT_TRUE(receiver->join(group));
    auto attached = UdpLoss::attach({getpid()});
    if (!attached) GTEST_SKIP() << attached.error().message;
    loss = std::move(attached).value();
    stranger = open_at(4'003);  // It is opened too late to count as this process's own.
  }

  /// On a loopback address of this process alone, so that tests may run side by side.
  std::unique_ptr<UdpTransport> open_at(std::uint16_t port) const {
    return UdpTransport::open({.local = {0x7f000001u | id << 8, port}, .mtu = 1'500}).value();
  }

  /// Sends bursts of equal packets, which the kernel carries as one where it can.
  Arrivals send(UdpTransport& sender, const dataplane::Endpoint& to) const {
    const std::array<std::byte, 100> bytes{};
    Arrivals arrivals;
    for (std::uint32_t burst = 0; burst < kBursts; ++burst) {
      std::array<dataplane::TxFrame, kBurst> sent;
      for (dataplane::TxFrame& frame : sent) frame = {.to = to, .head = bytes};
      sender.transmit(0, sent);
      std::array<dataplane::RxFrame, 2 * kBurst> received;
      const std::uint32_t count = receiver->receive(0, received);
      arrivals.packets += count;
      arrivals.partial_bursts += count != 0 && count != kBurst ? 1 : 0;
    }
    arrivals.packets += drain();
    return arrivals;
  }

  /// Receives until nothing more arrives, and returns the number of packets.
  std::uint32_t drain() const {
    std::uint32_t packets = 0;
    for (pollfd late{receiver->wait_descriptor(), POLLIN, 0}; poll(&late, 1, 20) > 0;) {
      std::array<dataplane::RxFrame, kBurst> received;
      packets += receiver->receive(0, received);
    }
    return packets;
  }

  const std::uint32_t id = (static_cast<std::uint32_t>(getpid()) & 0x3fff) + 1;
  const dataplane::Endpoint group{0xef000001u | id << 8, static_cast<std::uint16_t>(5'000 + id)};
  std::unique_ptr<UdpTransport> receiver;
  std::unique_ptr<UdpTransport> neighbour;
  std::unique_ptr<UdpTransport> stranger;
  UdpLoss loss;
};

TEST_F(UdpLossTest, DropsSinglePacketsAtTheGivenRate) {
  ASSERT_TRUE(loss.set(0.25));
  for (const dataplane::Endpoint& to : {receiver->endpoint(), group}) {
    const Arrivals arrivals = send(*stranger, to);
    EXPECT_NEAR(arrivals.packets, 0.75 * kSent, 200);  // seven standard deviations
    EXPECT_GT(arrivals.partial_bursts, kBursts / 2);
  }
  ASSERT_TRUE(loss.set(0));
  EXPECT_EQ(send(*stranger, receiver->endpoint()).packets, kSent);
}

TEST_F(UdpLossTest, SparesPacketsWithinAProcess) {
  ASSERT_TRUE(loss.set(0.25));
  EXPECT_EQ(send(*neighbour, receiver->endpoint()).packets, kSent);
}

TEST_F(UdpLossTest, DropsPacketsFromAChildProcess) {
  constexpr std::uint32_t kPackets = 200;
  const pid_t child = fork();
  if (child == 0) {
    close_range(STDERR_FILENO + 1, ~0u, 0);
    const std::unique_ptr<UdpTransport> sender = open_at(4'004);
    raise(SIGSTOP);
    const std::array<std::byte, 100> bytes{};
    for (std::uint32_t i = 0; i < kPackets; ++i) {
      dataplane::TxFrame frame{.to = receiver->endpoint(), .head = bytes};
      sender->transmit(0, {&frame, 1});
    }
    _exit(0);
  }
  ASSERT_EQ(waitpid(child, nullptr, WUNTRACED), child);
  const auto both = UdpLoss::attach({child, getpid()});
  EXPECT_TRUE(both && both.value().set(0.5));
  kill(child, SIGCONT);
  ASSERT_EQ(waitpid(child, nullptr, 0), child);
  EXPECT_NEAR(drain(), 0.5 * kPackets, 50);
}

TEST_F(UdpLossTest, KeepsTheFilterThatRefusesOwnMulticasts) {
  ASSERT_TRUE(loss.set(0.25));
  EXPECT_EQ(send(*receiver, group).packets, 0u);
}

}  // namespace
}  // namespace annulus::bench
