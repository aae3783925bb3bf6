#include "proxy/features/sentinel/peer_probes.h"

#include <gtest/gtest.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <chrono>
#include <thread>

namespace annulus::proxy {
namespace {

/// The peer's port is bound on the loopback interface, and refuses connections until it is opened.
class PeerProbesTest : public testing::Test {
 protected:
  static constexpr consensus::NodeId kPeer{2};

  void SetUp() override {
    sockaddr_in address{.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t length = sizeof(address);
    ASSERT_EQ(bind(port_.get(), reinterpret_cast<sockaddr*>(&address), length), 0);
    ASSERT_EQ(getsockname(port_.get(), reinterpret_cast<sockaddr*>(&address), &length), 0);
    options_.self.probe_address = INADDR_LOOPBACK + 1;
    options_.others = {{{kPeer, {}}, "peer", 0, ntohs(address.sin_port), INADDR_LOOPBACK}};
    beacons_.add_peer(options_.others[0].member);
  }
  void open_port() { ASSERT_EQ(listen(port_.get(), 64), 0); }
  static ProbeCounts outcome(PeerProbes& probes) {
    probes.next_round();
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
    return probes.next_round();
  }

  dataplane::Descriptor port_{socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0)};
  SentinelOptions options_;
  PeerBeacons beacons_;
};

TEST_F(PeerProbesTest, APeerIsLostOnlyAfterItWasReached) {
  PeerProbes probes(options_, beacons_);
  beacons_.on_beacon(kPeer, {.is_ready = 1});
  EXPECT_EQ(outcome(probes), ProbeCounts{});
  open_port();
  EXPECT_EQ(outcome(probes), ProbeCounts{.reached = 1});
  shutdown(port_.get(), SHUT_RDWR);
  EXPECT_EQ(outcome(probes), ProbeCounts{.lost = 1});
}

TEST_F(PeerProbesTest, OnlyAReadyPeerWithAProbeAddressIsProbed) {
  open_port();
  PeerProbes probes(options_, beacons_);
  EXPECT_EQ(outcome(probes), ProbeCounts{});
  beacons_.on_beacon(kPeer, {});
  EXPECT_EQ(outcome(probes), ProbeCounts{});
  beacons_.on_beacon(kPeer, {.is_ready = 1});
  EXPECT_EQ(outcome(probes), ProbeCounts{.reached = 1});
  options_.others[0].host = "127.0.0.1";
  options_.others[0].probe_address = 0;
  PeerProbes without_address(options_, beacons_);
  EXPECT_EQ(outcome(without_address), ProbeCounts{});
}

}  // namespace
}  // namespace annulus::proxy
