// Which replicas a client asks when some are nearer than others.
#include "consensus/proposer/replica_rotation.h"

#include <gtest/gtest.h>

namespace annulus::consensus {
namespace {

class ReplicaRotationTest : public testing::Test {
 protected:
  static constexpr std::uint16_t kFar = 3;
  using Turns = std::array<std::uint32_t, 4>;

  ReplicaRotationTest() {
    configuration_.learners.resize(delays_.size());
    rotation_.assign({0, 1, 2, kFar}, configuration_);
  }
  /// Sends requests one after the other, and returns how many each replica got.
  Turns ask(std::uint32_t requests) {
    Turns turns{};
    for (std::uint32_t i = 0; i < requests; ++i) {
      const auto replica = rotation_.next([this](std::uint16_t one) { return is_usable_[one]; });
      ++turns.at(replica.value());
      const Nanos sent_at = std::exchange(now_, now_ + delays_[*replica]);
      rotation_.on_answer(*replica, sent_at, now_);
    }
    return turns;
  }

  Configuration configuration_;
  ReplicaRotation rotation_{nullptr};
  std::array<Nanos, 4> delays_{100 * kMicrosecond, 130 * kMicrosecond, 300 * kMicrosecond,
                               10 * kMillisecond};
  std::array<bool, 4> is_usable_{true, true, true, true};
  Nanos now_ = kSecond;
};

TEST_F(ReplicaRotationTest, NearReplicasTakeTurnsAndAFarOneStaysOutOfTheTail) {
  ask(100);
  const Turns turns = ask(30'000);
  for (std::uint16_t near = 0; near < kFar; ++near) EXPECT_NEAR(turns[near], 10'000, 10);
  EXPECT_GT(turns[kFar], 0U);
  EXPECT_LT(turns[kFar], 15U);
}

TEST_F(ReplicaRotationTest, AFarReplicaAnswersWhileNoNearOneIsUsable) {
  ask(100);
  is_usable_ = {false, false, false, true};
  EXPECT_EQ(ask(10)[kFar], 10U);
}

TEST_F(ReplicaRotationTest, OneQuickAnswerMakesAReplicaNearAgain) {
  ask(100);
  delays_[kFar] = delays_[0];
  ask(3 * ReplicaRotation::kRoundsPerFarTurn);
  EXPECT_EQ(ask(400), (Turns{100, 100, 100, 100}));
}

TEST_F(ReplicaRotationTest, OneStallDoesNotMakeAReplicaFar) {
  delays_[kFar] = delays_[0];
  ask(100);
  const Nanos sent_at = std::exchange(now_, now_ + 50 * kMillisecond);
  for (int outstanding = 0; outstanding < 64; ++outstanding) rotation_.on_answer(1, sent_at, now_);
  EXPECT_EQ(ask(400), (Turns{100, 100, 100, 100}));
}

}  // namespace
}  // namespace annulus::consensus
