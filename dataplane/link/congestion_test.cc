#include "dataplane/link/congestion.h"

#include <gtest/gtest.h>

#include <cfenv>

namespace annulus::dataplane::links {
namespace {

class CongestionWindowTest : public ::testing::Test {
 protected:
  static constexpr std::uint32_t kPacket = 1'000;
  static constexpr std::uint32_t kRoom = 200 * kPacket;
  static constexpr Nanos kRoundTrip = 20 * kMicrosecond;

  CongestionWindowTest() {
    round_trip_.add(kRoundTrip, now_);
    window_.set_room(kRoom);
  }
  /// Round trips of 100 packets each, of which `lost` are lost.
  void rounds(int count, Nanos queueing, int lost = 0) {
    for (int round = 0; round < count; ++round) {
      window_.on_limited(false);
      for (int i = 0; i < 100; ++i) i < lost ? window_.on_lost() : window_.on_delivered();
      window_.on_delay(queueing, round_trip_, now_ += kRoundTrip);
    }
  }

  Nanos now_ = kSecond;
  RoundTrip round_trip_;
  CongestionWindow window_{kPacket};
};

TEST_F(CongestionWindowTest, GrowsToTheReceiversRoomOnlyWhileItLimitsTheSender) {
  const std::uint32_t first = window_.bytes(false);
  for (int i = 0; i < 10; ++i) window_.on_delay(0, round_trip_, now_ += kRoundTrip);
  EXPECT_EQ(window_.bytes(false), first);
  rounds(10, 0);
  EXPECT_EQ(window_.bytes(false), kRoom);
}

TEST_F(CongestionWindowTest, QueueThatBuildsUpEndsItsQuickGrowthWithinTheRound) {
  rounds(1, 0);
  ASSERT_TRUE(window_.will_open());
  round_trip_.add(kMillisecond, ++now_);
  EXPECT_FALSE(window_.on_delay(kMillisecond, round_trip_, now_));
  EXPECT_FALSE(window_.will_open());
}

TEST_F(CongestionWindowTest, StandingQueueShrinksItButOneLateAcknowledgementDoesNot) {
  rounds(3, 0);
  const std::uint32_t before = window_.bytes(false);
  window_.on_delay(0, round_trip_, now_ + 1);
  EXPECT_FALSE(window_.on_delay(kMillisecond, round_trip_, now_ += kRoundTrip));
  rounds(1, kMillisecond);
  EXPECT_EQ(window_.bytes(false), before - before / 32);
  rounds(3, kMillisecond);
  const std::uint32_t after_four_rounds = window_.bytes(false);
  rounds(1, kMillisecond);
  EXPECT_EQ(window_.bytes(false), after_four_rounds / 2);
  rounds(20, kMillisecond);
  EXPECT_EQ(window_.bytes(false), 16 * kPacket);
}

TEST_F(CongestionWindowTest, OnlyAnEmptyPathMakesTheCutsSmallAgain) {
  for (const Nanos between : {Nanos{0}, 20 * kMicrosecond}) {
    rounds(20, 0);
    rounds(4, kMillisecond);
    rounds(1, between);
    const std::uint32_t before = window_.bytes(true);
    rounds(1, kMillisecond);
    EXPECT_EQ(window_.bytes(true) > before * 0.9, between == 0);
  }
}

TEST_F(CongestionWindowTest, OnlyOrdinaryFramesCountAsHeldBack) {
  window_.on_limited(true);
  window_.on_delay(kMillisecond, round_trip_, now_ += kRoundTrip);
  EXPECT_FALSE(window_.is_held_back());
  rounds(1, kMillisecond);
  EXPECT_TRUE(window_.is_held_back());
}

TEST_F(CongestionWindowTest, ShortRoundsMayHalveItAtOnce) {
  rounds(3, 0);
  const std::uint32_t before = window_.bytes(false);
  rounds(1, 150 * kMicrosecond);
  EXPECT_EQ(window_.bytes(false), before / 2);
}

TEST_F(CongestionWindowTest, DelayTogetherWithLossHalvesItAtOnce) {
  rounds(3, 0);
  const std::uint32_t before = window_.bytes(false);
  rounds(1, kMillisecond, 1);
  EXPECT_EQ(window_.bytes(false), before / 2);
}

TEST_F(CongestionWindowTest, OnlyAStandingQueueShrinksAWindowThatIsNotUsedUp) {
  rounds(3, 0);
  for (int i = 0; i < 4; ++i) {
    EXPECT_FALSE(window_.on_delay(kMillisecond, round_trip_, now_ += kRoundTrip));
  }
  EXPECT_TRUE(window_.on_delay(kMillisecond, round_trip_, now_ += kRoundTrip));
}

TEST_F(CongestionWindowTest, DrainHalvesItAndWithholdsTheLeastWindowMeanwhile) {
  rounds(3, 0);
  ASSERT_EQ(window_.bytes(false), 128 * kPacket);
  window_.set_draining(true);
  rounds(3, 0);
  EXPECT_EQ(window_.bytes(false), 48 * kPacket);
  window_.set_draining(false);
  EXPECT_EQ(window_.bytes(false), 64 * kPacket);
  rounds(4, 20 * kMicrosecond);
  EXPECT_EQ(window_.bytes(false), 126 * kPacket) << "three quick steps, and then a slow one";
  rounds(20, kMillisecond);
  window_.set_draining(true);
  EXPECT_EQ(window_.bytes(false), 2 * kPacket);
  window_.set_draining(false);
  EXPECT_EQ(window_.bytes(false), 16 * kPacket);
}

TEST_F(CongestionWindowTest, SporadicLossLeavesItAloneAndSustainedLossDoesNot) {
  rounds(100, 0, 5);
  EXPECT_EQ(window_.bytes(false), kRoom);
  rounds(20, 0, 30);
  EXPECT_EQ(window_.bytes(false), 2 * kPacket);
}

TEST_F(CongestionWindowTest, BulkFramesGetAQuarterUnlessThePathIsIdle) {
  EXPECT_EQ(window_.bytes(true), window_.bytes(false) / 4);
  rounds(10, 0);
  EXPECT_EQ(window_.bytes(true), kRoom);
}

TEST(RoundTripTest, LowestNeedsSamplesOfTwoTurnsInARow) {
  RoundTrip round_trip;
  round_trip.add(800, kSecond);
  EXPECT_EQ(round_trip.lowest(), 800);
  for (const Nanos sample : {900, 100, 100}) round_trip.add(sample, kSecond + 1);
  round_trip.add(1'900, kSecond + 2);
  EXPECT_GT(round_trip.lowest(), 600);
  round_trip.add(300, kSecond + 3);
  round_trip.add(200, kSecond + 4);
  EXPECT_EQ(round_trip.lowest(), 300);
}

TEST(RoundTripTest, AmongSleepersOnlyAnAcknowledgementThatMayWaitIsAwaitedLonger) {
  RoundTrip polling;
  RoundTrip sleeping(true);
  for (RoundTrip* each : {&polling, &sleeping}) each->add(100 * kMicrosecond, kSecond);
  EXPECT_EQ(polling.ack_within(), 200 * kMicrosecond);
  EXPECT_EQ(sleeping.ack_within(), kAckWithinMax);
  EXPECT_GT(sleeping.probe_after(true), sleeping.probe_after(false) + kAckWithinMax);
  EXPECT_EQ(sleeping.probe_after(false), polling.probe_after(false));
}

TEST(ForwardDelayTest, TellsTheTwoDirectionsApartWhateverTheClocksSay) {
  constexpr Nanos kQueue = 80 * kMicrosecond;
  for (const std::uint32_t offset : {0U, 123'456'789U, 0xffffff00U}) {
    ForwardDelay delay;
    EXPECT_EQ(delay.add(offset, 0), 0);
    EXPECT_EQ(delay.add(offset + kQueue, kQueue), kQueue);
    EXPECT_EQ(delay.add(offset, kQueue), kQueue / 8);
    EXPECT_EQ(delay.add(offset + 1'000'000'000, 0), 0) << "the receiver's clock has jumped";
    EXPECT_EQ(delay.add(offset + 1'000'000'000, kQueue), kQueue / 8);
  }
}

TEST(CongestionWindow, DeliveriesLongAfterALossComputeWithNoSubnormalNumber) {
  CongestionWindow window(1'500);
  window.on_lost();
  std::feclearexcept(FE_UNDERFLOW);
  for (int i = 0; i < 100'000; ++i) window.on_delivered();
  EXPECT_EQ(std::fetestexcept(FE_UNDERFLOW), 0);
}

}  // namespace
}  // namespace annulus::dataplane::links
