#include "consensus/proposer/order_watch.h"

#include <gtest/gtest.h>

#include <initializer_list>

namespace annulus::consensus {
namespace {

class OrderWatchTest : public testing::Test {
 protected:
  static constexpr NodeId kCoordinator{10};
  static constexpr std::uint32_t kTolerated = OrderWatch::kFailedRoundsMax;

  OrderWatchTest() {
    for (std::uint32_t i = 0; i < 3; ++i) {
      configuration_.acceptors.push_back({NodeId{10 + i}, {0x0a000001 + i, 4'000}});
    }
  }

  /// In each round the acceptors with these ids answer with `ack_`.
  void rounds(std::uint32_t count, std::initializer_list<std::uint32_t> answering) {
    for (; count > 0; --count) {
      Effects effects;
      now_ = watch_.poll({}, now_, effects);
      for (const std::uint32_t id : answering) watch_.on_ack(NodeId{id}, ack_);
    }
  }

  Configuration configuration_;
  OrderWatch watch_{configuration_};
  SubmitAck ack_{.ballot = raw(make_ballot(1, kCoordinator))};
  Nanos now_ = kSecond;
};

TEST_F(OrderWatchTest, TheCoordinatorAndAMajorityAreEnough) {
  EXPECT_EQ(watch_.state(), OrderState::kUnknown);
  rounds(100, {10, 12});
  EXPECT_EQ(watch_.state(), OrderState::kWorking);
  EXPECT_TRUE(watch_.is_confirmed());
}

TEST_F(OrderWatchTest, ACoordinatorAloneIsNotEnough) {
  rounds(1, {10, 11, 12});
  rounds(kTolerated, {10, 10, 99});
  EXPECT_EQ(watch_.state(), OrderState::kWorking);
  EXPECT_FALSE(watch_.is_confirmed());
  rounds(1, {10});
  EXPECT_EQ(watch_.state(), OrderState::kCutOff);
  rounds(1, {10, 11});
  EXPECT_EQ(watch_.state(), OrderState::kWorking);
}

TEST_F(OrderWatchTest, AMajorityWithoutTheCoordinatorIsNotEnough) {
  rounds(kTolerated + 1, {11, 12});
  EXPECT_EQ(watch_.state(), OrderState::kCutOff);
}

TEST_F(OrderWatchTest, AMajorityThatIsBackGetsTheTimeForOneElection) {
  ack_.received_below = 900;
  rounds(1, {10, 11});
  rounds(kTolerated + 2, {});
  EXPECT_EQ(watch_.state(), OrderState::kCutOff);
  rounds(kTolerated - 1, {11, 12});
  EXPECT_EQ(watch_.state(), OrderState::kWorking);
  EXPECT_FALSE(watch_.is_confirmed());
  rounds(1, {11, 12});
  EXPECT_EQ(watch_.state(), OrderState::kCutOff);
  rounds(kTolerated + 2, {});
  rounds(1, {11, 12});
  EXPECT_EQ(watch_.state(), OrderState::kCutOff);
}

TEST_F(OrderWatchTest, ACoordinatorThatWasReplacedDoesNotCount) {
  for (std::uint32_t i = 0; i <= kTolerated; ++i) {
    rounds(1, {10});
    watch_.on_ack(NodeId{11}, {.ballot = raw(make_ballot(2, NodeId{12}))});
  }
  EXPECT_EQ(watch_.state(), OrderState::kCutOff);
}

TEST_F(OrderWatchTest, APauseOfThisProcessIsNoSilence) {
  rounds(1, {10, 11});
  now_ += 60 * kSecond;
  rounds(1, {});
  EXPECT_EQ(watch_.state(), OrderState::kWorking);
}

TEST_F(OrderWatchTest, ValuesThatAreNotProposedAreAStall) {
  ack_.received_below = 900;
  for (std::uint64_t ordered = 1; ordered < 10; ++ordered) {
    ack_.ordered_below = ordered;
    rounds(kTolerated + 1, {10, 11});
    EXPECT_EQ(watch_.state(), OrderState::kWorking) << "slow progress is progress";
  }
  rounds(1, {10, 11});
  EXPECT_EQ(watch_.state(), OrderState::kStalled);
  ack_.ordered_below = 900;
  rounds(100, {10, 11});
  EXPECT_EQ(watch_.state(), OrderState::kWorking);
}

TEST_F(OrderWatchTest, AnElectionThatWaitsForDisksIsNoFault) {
  rounds(1, {10, 11});
  ack_ = {};
  rounds(OrderWatch::kDiskRoundsMax, {11});
  EXPECT_EQ(watch_.state(), OrderState::kWorking);
  rounds(kTolerated + 1, {});
  EXPECT_EQ(watch_.state(), OrderState::kCutOff);
}

TEST_F(OrderWatchTest, ValuesThatWaitForDisksAreAStallOnlyIfTheDisksHang) {
  const auto wait_for_disks = [&](std::uint32_t count) {
    for (; count > 0; --count) {
      rounds(1, {10, 11});
      watch_.on_ack(kCoordinator, {});
    }
  };
  ack_.received_below = 900;
  for (std::uint64_t ordered = 1; ordered < 4; ++ordered) {
    ack_.ordered_below = ordered;
    wait_for_disks(OrderWatch::kDiskRoundsMax);
    EXPECT_EQ(watch_.state(), OrderState::kWorking);
  }
  wait_for_disks(kTolerated + 1);
  EXPECT_EQ(watch_.state(), OrderState::kStalled);
}

}  // namespace
}  // namespace annulus::consensus
