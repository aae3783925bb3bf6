#include "consensus/clock/cluster_clock.h"

#include <gtest/gtest.h>

#include <cstdlib>

#include "consensus/clock/clock_witness.h"
#include "tests/support/clock_fixture.h"

namespace annulus::consensus {
namespace {

class ClusterClockTest : public support::ClockFixture {
 protected:
  /// Lets time pass. The clock must never go back.
  void run(std::int64_t ms) {
    for (const std::int64_t end = elapsed_ + ms; elapsed_ < end;) {
      step();
      clock_.update(now());
      ASSERT_GE(clock_.now_ms(), last_ms_);
      last_ms_ = clock_.now_ms();
    }
  }
  void start(std::int64_t ordered_ms, const ClockOffset& offset = {}, std::int64_t wait_ms = 30) {
    clock_.learn(ordered_ms, offset, now());
    run(wait_ms);
  }
  void store_wanted_offset() { clock_.on_offset_stored(clock_.wanted_offset().value()); }

  std::int64_t last_ms_ = 0;
};

TEST_F(ClusterClockTest, DowntimeCountsOnceTheOrderedClockIsRead) {
  run(500);
  EXPECT_EQ(clock_.now_ms(), 0);
  start(kNoon - kHour);
  EXPECT_NEAR(ahead(), 0, kRounding);
  EXPECT_GE(ahead(), 0) << "a client on this machine would see a TTL above the one that it set";
  EXPECT_FALSE(clock_.wanted_offset() || clock_.needs_ticks());
}

TEST_F(ClusterClockTest, DowntimeCountsAfterAnOffsetWasSet) {
  start(kNoon, {.ms = kHour});
  EXPECT_NEAR(ahead(), kHour, kRounding);
}

TEST_F(ClusterClockTest, OwnServerThatStartsAheadIsOutvotedAndNamed) {
  errors_[2] = own_error_ = 2 * kHour;
  start(kNoon - 60'000, {}, 600);
  EXPECT_NEAR(ahead(), 0, kRounding);
  EXPECT_NEAR(static_cast<double>(clock_.skew_ms()), 2 * kHour, kRounding);
  EXPECT_LE(std::abs(clock_.calendar_us() - true_ms() * 1'000), 3'000);
  EXPECT_FALSE(clock_.is_wrong());
  EXPECT_NEAR(static_cast<double>(asks_[2].skew_ms), 2 * kHour, kRounding);
  EXPECT_TRUE(asks_[0].has_skew == 1 && asks_[0].skew_ms == 0);
  EXPECT_EQ(clock_.corrected_offset(), ClockOffset{});
}

TEST_F(ClusterClockTest, StartWaitsForTheThirdClockIfTheFirstTwoDiffer) {
  errors_ = {0, kDown, own_error_ = -8'000};
  start(kNoon - kHour, {}, 500);
  EXPECT_FALSE(clock_.is_known());
  errors_[1] = 0;
  run(30);
  EXPECT_NEAR(ahead(), 0, kRounding);
  EXPECT_FALSE(clock_.wanted_offset());
}

TEST_F(ClusterClockTest, StartNeedsAMajorityOfAnswersHoweverLongThatTakes) {
  errors_ = {kDown, kDown, 0};
  start(kNoon, {}, 3'000);
  EXPECT_FALSE(clock_.is_known());
}

TEST_F(ClusterClockTest, StepsOfOneServerChangeNothing) {
  start(kNoon);
  for (const std::int64_t error : {std::int64_t{8'000}, std::int64_t{-8'000}, kHour, -kHour}) {
    errors_[2] = own_error_ = error;
    run(2'000);
    EXPECT_NEAR(ahead(), 0, kRounding) << error;
    errors_[1] = kDown;
    run(2'000);
    EXPECT_NEAR(ahead(), 0, kRounding) << error;
    EXPECT_TRUE(clock_.needs_ticks());
    errors_[1] = 0;
  }
}

TEST_F(ClusterClockTest, SmallStepOfAllClocksIsFollowedAndALargeOneIsNot) {
  start(kNoon);
  errors_.fill(own_error_ = 2'000);
  run(300);
  EXPECT_NEAR(ahead(), 2'000, kRounding);
  errors_.fill(own_error_ = kHour);
  run(300);
  EXPECT_NEAR(ahead(), 2'000, kRounding);
  EXPECT_TRUE(clock_.is_wrong());
  EXPECT_FALSE(clock_.wanted_offset());
  clock_.on_offset_stored(clock_.corrected_offset());
  run(300);
  EXPECT_NEAR(ahead(), 2'000, kRounding);
  EXPECT_FALSE(clock_.is_wrong());
  EXPECT_EQ(clock_.skew_ms(), 0);
}

TEST_F(ClusterClockTest, SteadyClockThatRunsFastIsSlowedDown) {
  start(kNoon);
  for (int i = 0; i < 100; ++i) {
    steady_gain_ += 8;
    run(100);
  }
  EXPECT_LT(ahead(), 50);
}

TEST_F(ClusterClockTest, ClientThatNeverAsksForTheTimeIsSlowedDownToo) {
  start(kNoon);
  for (int i = 0; i < 2'000; ++i) {
    steady_gain_ += i % 4 == 0 ? 1 : 0;
    step();
    clock_.update(now());
  }
  EXPECT_LT(ahead(), 50);
}

TEST_F(ClusterClockTest, ClusterThatIsFarAheadRunsOnAtItsPace) {
  start(kNoon + kHour, {}, 2'000);
  EXPECT_NEAR(ahead(), kHour, kRounding);
  EXPECT_TRUE(clock_.is_wrong());
}

TEST_F(ClusterClockTest, WithoutAMajorityTimeGoesOnAndItsLagLaterGoesIntoTheOffset) {
  errors_ = {0, kDown, own_error_ = kHour};
  start(kNoon - 5'000, {}, 1'100);
  EXPECT_NEAR(ahead(), -5'000, kRounding);
  ASSERT_TRUE(clock_.needs_mark());
  EXPECT_EQ(clock_.wanted_offset(), (ClockOffset{0, true}));
  store_wanted_offset();
  EXPECT_TRUE(clock_.needs_ticks() && !clock_.wanted_offset());
  errors_[1] = 0;
  run(300);
  store_wanted_offset();
  run(300);
  EXPECT_NEAR(ahead(), -5'000, kRounding);
  EXPECT_NEAR(static_cast<double>(clock_.offset().ms), -5'000, kRounding);
  EXPECT_FALSE(clock_.offset().is_provisional || clock_.needs_ticks());
}

TEST_F(ClusterClockTest, RoughMajorityCountsOnlyTheDowntimeThatItIsSureOf) {
  errors_ = {0, kDown, -8'000};
  start(kNoon - kHour, {}, 1'100);
  EXPECT_NEAR(ahead(), -8'000, kRounding);
  store_wanted_offset();
  EXPECT_TRUE(clock_.offset().is_provisional && !clock_.wanted_offset());
}

TEST_F(ClusterClockTest, LagOfAProvisionalClockIsNotTakenForDowntime) {
  start(kNoon - kHour, {.is_provisional = true}, 500);
  EXPECT_FALSE(clock_.is_known()) << "other clients get time to advance the ordered clock";
  run(600);
  EXPECT_NEAR(ahead(), -kHour, kRounding);
  EXPECT_FALSE(clock_.needs_mark());
  store_wanted_offset();
  EXPECT_NEAR(static_cast<double>(clock_.offset().ms), -kHour, kRounding);
}

TEST_F(ClusterClockTest, NewClusterWithoutAMajorityTakesTheEarliestClock) {
  errors_ = {0, kDown, kHour};
  start(0, {}, 1'100);
  EXPECT_NEAR(ahead(), 0, kRounding);
  EXPECT_TRUE(clock_.needs_mark());
}

TEST_F(ClusterClockTest, ReadingOfASilentAcceptorExpires) {
  errors_[2] = 8'000;
  start(kNoon);
  errors_[2] = kDown;
  run(1'100);
  errors_[1] = 8'000;
  run(500);
  EXPECT_NEAR(ahead(), 0, kRounding);
}

TEST_F(ClusterClockTest, OldAnswersAndThoseOfStrangersAreIgnored) {
  errors_[2] = 8'000;
  start(kNoon);
  answer(1, asks_[1].asked_at_us, 8'000);
  answer(1, asks_[1].asked_at_us + 60'000'000, 8'000);
  answer(7, static_cast<std::uint64_t>(steady_us()), 8'000);
  clock_.update(now());
  EXPECT_NEAR(ahead(), 0, kRounding);
}

TEST_F(ClusterClockTest, ClientThatHasStartedByAMajorityNeverFollowsItsOwnClock) {
  start(kNoon);
  errors_ = {kDown, kDown, own_error_ = 8'000};
  run(3'000);
  EXPECT_NEAR(ahead(), 0, kRounding);
}

TEST_F(ClusterClockTest, ItsOwnTimeThatComesBackDoesNotPushItAhead) {
  start(kNoon);
  const double before = ahead();
  for (int i = 0; i < 100; ++i) clock_.learn_time(clock_.now_ms() + 1);
  EXPECT_EQ(ahead(), before);
}

TEST_F(ClusterClockTest, SlowAnswersDoNotMoveItAhead) {
  start(kNoon);
  errors_.fill(kDown);
  run(300);
  elapsed_ += 5'000;
  for (std::uint32_t i = 0; i < asks_.size(); ++i) answer(i, asks_[i].asked_at_us, 0);
  clock_.update(now());
  EXPECT_NEAR(ahead(), 0, kRounding);
}

TEST_F(ClusterClockTest, ReadingsStayWithTheirAcceptorsWhenTheMembersChange) {
  errors_[2] = 8'000;
  start(kNoon);
  members_.acceptors.erase(members_.acceptors.begin());
  members_.acceptors.push_back({support::acceptor_id(3), {}});
  clock_.poll().on_configuration(members_);
  EXPECT_EQ(clock_.poll().time().agreement, Agreement::kRough);
}

TEST_F(ClusterClockTest, WitnessKeepsItsSkewWhileClientsStartAndForgetsItLater) {
  ClockWitness witness(*this);
  const auto ask = [&](const ClockAsk& m) {
    witness.on_frame(frames_.frame(support::proposer_id(0), MessageType::kClockAsk, m), now(),
                     effects_);
  };
  ask({.skew_ms = static_cast<std::uint64_t>(-kHour), .has_skew = 1});
  ask({});
  EXPECT_EQ(witness.skew_ms(now()), -kHour);
  EXPECT_EQ(witness.skew_ms(now() + ClockWitness::kSkewLifetime), 0);
  ask({.has_skew = 1});
  EXPECT_EQ(witness.skew_ms(now()), -kHour);
  elapsed_ += ClockWitness::kAlarmLifetime / kMillisecond;
  ask({.has_skew = 1});
  EXPECT_EQ(witness.skew_ms(now()), 0);
}

TEST_F(ClusterClockTest, OnlyRecentReadingsVouchForTheTime) {
  start(kNoon);
  EXPECT_EQ(clock_.recent_support(), ClusterClock::Support::kVouched);
  elapsed_ += 2'000;
  EXPECT_EQ(clock_.recent_support(), ClusterClock::Support::kUnknown);
  errors_ = {-kHour, -kHour, -kHour};
  run(30);
  EXPECT_EQ(clock_.recent_support(), ClusterClock::Support::kDisputed);
}

}  // namespace
}  // namespace annulus::consensus
