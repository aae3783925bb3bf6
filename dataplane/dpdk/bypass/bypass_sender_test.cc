#include "dataplane/dpdk/bypass/bypass_sender.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <vector>

namespace annulus::dataplane {
namespace {

class BypassTest : public testing::Test {
 protected:
  static constexpr MacAddress kSecond{{2, 0, 0, 0, 0, 2}};
  static constexpr MacAddress kThird{{2, 0, 0, 0, 0, 3}};
  static constexpr MacAddress kGroup{{1, 0, 0x5e, 1, 1, 1}};
  struct Datagram {
    UdpHeaders headers;
    u32be number;
  };

  void SetUp() override {
    std::filesystem::create_directories(directory_);
    hub_ = BypassMemory::create(directory_, 3, 100);
    own_ = BypassMemory::attach(directory_);
    ASSERT_TRUE(hub_ != nullptr && own_ != nullptr);
    hub_->set_route(kSecond, 0b010);
    hub_->set_route(kThird, 0b100);
    hub_->set_route(kGroup, 0b111);
    hub_->header().open[0] = 0b111;
    sender_ = std::make_unique<BypassSender>(*own_, 0);
  }
  void TearDown() override { std::filesystem::remove_all(directory_); }

  bool send(const MacAddress& to, std::uint32_t number, std::uint8_t protocol = kProtocolUdp,
            std::size_t bytes = sizeof(Datagram)) {
    std::vector<std::byte> frame(bytes);
    auto& datagram = *reinterpret_cast<Datagram*>(frame.data());
    build_udp(datagram.headers, {}, to, {}, {}, sizeof datagram.number);
    datagram.headers.ip.protocol = protocol;
    datagram.number = number;
    const bool is_added = sender_->add(frame);
    sender_->publish();
    return is_added;
  }
  std::vector<std::uint32_t> receive(std::uint32_t port) {
    std::vector<std::uint32_t> numbers;
    for (BypassMemory::Ring& ring = hub_->ring(0, port); ring.read != ring.written; ++ring.read) {
      const std::uint16_t slot = ring.frames[ring.read % BypassMemory::kRingFrames].slot;
      numbers.push_back(reinterpret_cast<const Datagram*>(hub_->slot(0, slot))->number);
    }
    return numbers;
  }

  using Numbers = std::vector<std::uint32_t>;
  const std::string directory_ =
      std::filesystem::temp_directory_path() / ("annulus_bypass_" + std::to_string(getpid()));
  std::unique_ptr<BypassMemory> hub_;
  std::unique_ptr<BypassMemory> own_;
  std::unique_ptr<BypassSender> sender_;
};

TEST_F(BypassTest, AMulticastKeepsItsSlotUntilItsLastReceiverHasReadIt) {
  ASSERT_TRUE(send(kGroup, 1));
  EXPECT_EQ(receive(1), Numbers{1});
  ASSERT_TRUE(send(kSecond, 2));
  EXPECT_EQ(receive(2), Numbers{1});
  EXPECT_EQ(receive(1), Numbers{2});
  EXPECT_EQ(receive(0), Numbers{});
}

TEST_F(BypassTest, TheHubGetsWhatItHasToSee) {
  EXPECT_FALSE(send(kGroup, 1, kProtocolIgmp));
  EXPECT_FALSE(send(kBroadcastMac, 2));
  EXPECT_FALSE(send(kSecond, 3, kProtocolUdp, own_->slot_bytes() + 1));
  hub_->header().open[0] = 0b011;
  EXPECT_FALSE(send(kThird, 4));
  EXPECT_FALSE(send(kGroup, 5));
  EXPECT_TRUE(send(kSecond, 6));
  EXPECT_EQ(receive(1), Numbers{6});
  EXPECT_EQ(receive(2), Numbers{});
}

TEST_F(BypassTest, AStalledReceiverLosesNothingAndHoldsNoOtherUp) {
  Numbers waiting;
  while (send(kThird, static_cast<std::uint32_t>(waiting.size()))) {
    waiting.push_back(static_cast<std::uint32_t>(waiting.size()));
  }
  EXPECT_EQ(waiting.size(), BypassMemory::kRingFrames);
  for (std::uint32_t number = 0; number < 3 * BypassMemory::kSlots; ++number) {
    ASSERT_TRUE(send(kSecond, number));
    ASSERT_EQ(receive(1), Numbers{number});
  }
  EXPECT_EQ(receive(2), waiting);
  EXPECT_TRUE(send(kThird, 0));
}

TEST_F(BypassTest, ARestartedSenderLeavesTheFramesOfItsPredecessorIntact) {
  ASSERT_TRUE(send(kGroup, 1) && send(kThird, 2));
  sender_ = std::make_unique<BypassSender>(*own_, 0);
  ASSERT_TRUE(send(kSecond, 3) && send(kThird, 4));
  EXPECT_EQ(receive(1), (Numbers{1, 3}));
  EXPECT_EQ(receive(2), (Numbers{1, 2, 4}));
}

TEST_F(BypassTest, AnOfferCountsOnlyWithItsTokenAndWhileItsHubRuns) {
  ++hub_->header().token;
  EXPECT_EQ(BypassMemory::attach(directory_), nullptr);
  --hub_->header().token;
  EXPECT_NE(BypassMemory::attach(directory_), nullptr);
  hub_.reset();
  EXPECT_EQ(BypassMemory::attach(directory_), nullptr);
}

}  // namespace
}  // namespace annulus::dataplane
