// The translation of host ids. The tests fill in the HostTable themselves, and make no lookup.
#include "dataplane/hosts/host_transport.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "tests/support/queue_device.h"

namespace annulus::dataplane {
namespace {

constexpr std::uint32_t kOldAddress = 0x0a000001;
constexpr std::uint32_t kNewAddress = 0x0a000002;
constexpr std::uint32_t kPlainAddress = 0x0a000009;
constexpr std::array<std::byte, 1'400> kContent{std::byte{42}};

struct Machine {
  Machine(std::uint32_t address, std::uint32_t host)
      : transport(std::make_unique<support::QueueDevice>(Endpoint{address, 7}, in, out), host) {}

  void send(std::uint32_t host, std::size_t count = 1) {
    std::vector<TxFrame> frames(count, TxFrame{{host, 7}, kContent, {}});
    transport.transmit(0, frames);
  }
  /// Takes what `sender` has sent, and returns the hosts of the datagrams that are passed on.
  std::vector<std::uint32_t> receive(Machine& sender, std::size_t room = 256) {
    in.insert(in.end(), sender.out.begin(), sender.out.end());
    sender.out.clear();
    std::vector<RxFrame> frames(room);
    frames.resize(transport.receive(0, frames));
    std::vector<std::uint32_t> hosts;
    for (const RxFrame& frame : frames) {
      EXPECT_TRUE(std::ranges::equal(frame.head.bytes(), kContent));
      hosts.push_back(frame.from.address);
    }
    return hosts;
  }
  std::uint64_t count(HostCounter counter) const {
    return transport.host_counters()[counter].get();
  }

  support::DatagramQueue in;
  support::DatagramQueue out;
  HostTransport transport;
};

class HostTransportTest : public testing::Test {
 protected:
  HostTransportTest() { host_.is_watched = true; }

  const std::string name_ = testing::UnitTest::GetInstance()->current_test_info()->name();
  NamedHost& host_ = *HostTable::instance().find_or_add(host_id_of(name_));
  Machine old_{kOldAddress, host_.id};
  Machine new_{kNewAddress, host_.id};
  Machine plain_{kPlainAddress, kPlainAddress};
};

TEST_F(HostTransportTest, LeavesTheDatagramsOfUnnamedNodesUnchanged) {
  plain_.send(kOldAddress);
  EXPECT_TRUE(std::ranges::equal(plain_.out.at(0).bytes, kContent));
  EXPECT_EQ(old_.receive(plain_), std::vector{kPlainAddress});
}

TEST_F(HostTransportTest, FollowsAHostWhoseNameDoesNotResolve) {
  plain_.send(host_.id);
  EXPECT_TRUE(plain_.out.empty());
  EXPECT_EQ(plain_.count(HostCounter::kDropUnresolved), 1U);
  new_.send(kPlainAddress, 200);
  EXPECT_EQ(plain_.receive(new_), std::vector(200, host_.id));
  plain_.send(host_.id);
  EXPECT_EQ(plain_.out.back().to.address, kNewAddress);
}

TEST_F(HostTransportTest, IgnoresAProcessAtTheOldAddress) {
  host_.address = kNewAddress;
  host_.resolves = true;
  old_.send(kPlainAddress);
  plain_.in = old_.out;
  new_.send(kPlainAddress);
  EXPECT_EQ(plain_.receive(new_, 1), std::vector{host_.id});
  EXPECT_EQ(plain_.count(HostCounter::kDropWrongAddress), 1U);
  EXPECT_TRUE(new_.receive(old_).empty());
  EXPECT_EQ(host_.address.load(), kNewAddress);
}

TEST_F(HostTransportTest, LearnsOnlyANameThatMatchesTheId) {
  new_.send(kPlainAddress);
  plain_.receive(new_);
  ASSERT_FALSE(plain_.out.empty());
  for (const std::string& name : {std::string("another"), name_}) {
    EXPECT_EQ(host_.name(), "");
    new_.out = {plain_.out.back()};
    auto& packet = *reinterpret_cast<NamePacket*>(new_.out[0].bytes.data());
    packet.header.kind = HostPacketKind::kAnswer;
    name.copy(packet.name.data(), name.size());
    EXPECT_TRUE(plain_.receive(new_).empty());
  }
  EXPECT_EQ(host_.name(), name_);
  EXPECT_EQ(plain_.count(HostCounter::kDropMalformed), 1U);
}

}  // namespace
}  // namespace annulus::dataplane
