#include "statemachine/execution/speculation/speculation_trial.h"

#include <gtest/gtest.h>

#include <functional>

namespace annulus::statemachine {
namespace {

class SpeculationTrialTest : public testing::Test {
 protected:
  static constexpr std::uint32_t kWindow = SpeculationTrial::kWindowInstances;
  static constexpr std::uint32_t kCycle = SpeculationTrial::kCycleInstances;
  using ResponseTime = std::function<Nanos(bool is_speculated)>;

  /// Executes every `step`-th instance of some cycles, and returns how many instances of the last
  /// cycle were allowed.
  std::uint32_t run(std::uint32_t cycles, const ResponseTime& time_of, std::uint32_t step = 1) {
    std::uint32_t allowed = 0;
    for (std::uint32_t i = 0; i < cycles * kCycle; ++i, ++next_) {
      if (i % kCycle == 0) allowed = 0;
      const bool is_speculated = trial_.allows(consensus::Instance{next_});
      allowed += is_speculated ? 1 : 0;
      if (i % step != 0) continue;
      trial_.on_executed(consensus::Instance{next_}, now_);
      now_ += time_of(is_speculated);
      trial_.on_turn(now_);
    }
    return allowed;
  }
  static Nanos pays(bool is_speculated) { return is_speculated ? 80 : 100; }
  static Nanos costs(bool is_speculated) { return is_speculated ? 120 : 100; }

  SpeculationTrial trial_{true};
  std::uint64_t next_ = 0;
  Nanos now_ = kSecond;
};

TEST_F(SpeculationTrialTest, SpeculationThatPaysIsLeftOutOfOneWindow) {
  EXPECT_EQ(run(10, pays), kCycle - kWindow);
}

TEST_F(SpeculationTrialTest, SpeculationThatCostsIsConfinedToOneWindow) {
  EXPECT_EQ(run(2, costs), kWindow);
}

TEST_F(SpeculationTrialTest, SpeculationWithoutAClearGainIsConfinedToOneWindow) {
  EXPECT_EQ(run(5, [](bool /*is_speculated*/) { return Nanos{100}; }), kWindow);
  EXPECT_EQ(run(9, [](bool is_speculated) { return is_speculated ? 97 : 100; }), kWindow);
}

TEST_F(SpeculationTrialTest, VerdictFollowsAChangeOfLoadHoweverLongItHasHeld) {
  run(100, pays);
  EXPECT_EQ(run(5, costs), kWindow);
  run(100, costs);
  EXPECT_EQ(run(5, pays), kCycle - kWindow);
}

TEST_F(SpeculationTrialTest, OneBadCycleDoesNotReverseTheVerdict) {
  run(10, pays);
  EXPECT_EQ(run(1, costs), kCycle - kWindow);
}

TEST_F(SpeculationTrialTest, StallsInEveryWindowDoNotHideTheGain) {
  const auto stalls = [this](bool is_speculated) {
    return next_ % kCycle < 3 ? kSecond : pays(is_speculated);
  };
  EXPECT_EQ(run(10, stalls), kCycle - kWindow);
}

TEST_F(SpeculationTrialTest, ReplicaOfAPartitionJudgesByTheInstancesThatConcernIt) {
  EXPECT_EQ(run(10, costs, kWindow), kCycle - kWindow) << "one sample a window shows nothing";
  EXPECT_EQ(run(10, costs, 4), kWindow);
  EXPECT_EQ(run(4, costs, kWindow), kCycle - kWindow) << "an old verdict expires";
}

TEST(DisabledSpeculationTrial, AllowsEveryInstance) {
  const SpeculationTrial trial(false);
  for (std::uint64_t i = 0; i < SpeculationTrial::kCycleInstances; ++i) {
    EXPECT_TRUE(trial.allows(consensus::Instance{i}));
  }
}

}  // namespace
}  // namespace annulus::statemachine
