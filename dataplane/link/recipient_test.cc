// How a sender tells reordering from loss, given only what acknowledgements say.
#include "dataplane/link/recipient.h"

#include <gtest/gtest.h>

namespace annulus::dataplane::links {
namespace {

/// Packets are sent 10 us apart, and their packet numbers equal their sequence numbers.
class RecipientTest : public ::testing::Test {
 protected:
  static constexpr Nanos kRoundTrip = 100 * kMicrosecond;
  static constexpr Nanos kSpacing = 10 * kMicrosecond;
  static constexpr std::uint64_t kRepairNumber = 100;

  /// Ten packets are sent, and the acknowledgement of the last says that the first is missing.
  RecipientTest() {
    for (std::uint64_t i = 1; i <= 10; ++i) recipient_.on_sent(1'000, i, false, sent_at(i));
    acknowledge(1, 10, sent_at(10) + kRoundTrip);
  }
  static Nanos sent_at(std::uint64_t number) {
    return kSecond + static_cast<Nanos>(number) * kSpacing;
  }
  /// Everything up to `newest` has arrived, except `missing`, which may be beyond it.
  void acknowledge(std::uint64_t missing, std::uint64_t newest, Nanos now) {
    const AckHeader header{.received_below = missing,
                           .newest_number = newest,
                           .newest_sent_at = static_cast<std::uint32_t>(sent_at(newest)),
                           .room_kib = 1'000};
    const u64le bits = missing < newest ? (std::uint64_t{2} << (newest - missing)) - 2 : 0;
    recipient_.on_ack({&header, {&bits, 1}}, now, 0, counters_);
  }
  void repair(bool is_side_channel) {
    ASSERT_TRUE(recipient_.has_lost());
    recipient_.on_resent(1, kRepairNumber, is_side_channel, sent_at(20));
  }
  /// Whether a later gap, which is as wide as the first one, is still taken for a loss.
  bool takes_next_gap_for_loss(std::uint64_t first = 200) {
    for (std::uint64_t i = first; i < first + 10; ++i) {
      recipient_.on_sent(1'000, i, false, sent_at(i));
    }
    const AckHeader header{.received_below = 11U,
                           .newest_number = first + 9,
                           .newest_sent_at = static_cast<std::uint32_t>(sent_at(first + 9)),
                           .room_kib = 1'000};
    const u64le bits = 0b11'1111'1110U;
    recipient_.on_ack({&header, {&bits, 1}}, sent_at(first + 9) + kRoundTrip, 0, counters_);
    return recipient_.has_lost();
  }

  Counters<LinkCounter> counters_;
  Recipient recipient_{1'472, 1};
};

TEST_F(RecipientTest, PacketThatArrivesBeforeItIsRepairedShowsReordering) {
  acknowledge(11, 10, sent_at(21));
  EXPECT_FALSE(takes_next_gap_for_loss());
}

TEST_F(RecipientTest, AcknowledgementThatPredatesTheRepairShowsReordering) {
  repair(false);
  acknowledge(11, 10, sent_at(40));
  EXPECT_FALSE(takes_next_gap_for_loss());
}

TEST_F(RecipientTest, AcknowledgementOfTheRepairDoesNot) {
  repair(false);
  const AckHeader header{.received_below = 11U,
                         .newest_number = kRepairNumber,
                         .newest_sent_at = static_cast<std::uint32_t>(sent_at(20)),
                         .room_kib = 1'000};
  recipient_.on_ack({&header, {}}, sent_at(20) + kRoundTrip, 0, counters_);
  EXPECT_TRUE(takes_next_gap_for_loss());
}

TEST_F(RecipientTest, AcknowledgementTooEarlyForARepairBesideTheMulticastShowsReordering) {
  repair(true);
  acknowledge(11, 10, sent_at(20) + kRoundTrip / 2);
  EXPECT_FALSE(takes_next_gap_for_loss());
}

TEST_F(RecipientTest, AcknowledgementARoundTripAfterARepairBesideTheMulticastDoesNot) {
  repair(true);
  acknowledge(11, 10, sent_at(20) + kRoundTrip);
  EXPECT_TRUE(takes_next_gap_for_loss());
}

TEST_F(RecipientTest, GapThatTheProbeOfAnotherReceiverFillsShowsNoReordering) {
  recipient_.on_copy_sent(1);
  acknowledge(11, 10, sent_at(21));
  EXPECT_TRUE(takes_next_gap_for_loss());
}

TEST_F(RecipientTest, PacketsThatWereOnlyLateDoNotShrinkTheWindow) {
  const std::uint32_t window = recipient_.window_bytes(false);
  for (std::uint64_t i = 11; i <= 60; ++i) recipient_.on_sent(1'000, i, false, sent_at(i));
  const AckHeader header{.received_below = 1U,
                         .newest_number = 60U,
                         .newest_sent_at = static_cast<std::uint32_t>(sent_at(60)),
                         .room_kib = 1'000};
  const u64le only_the_last = std::uint64_t{1} << 59;
  recipient_.on_ack({&header, {&only_the_last, 1}}, sent_at(60) + kRoundTrip, 0, counters_);
  acknowledge(61, 60, sent_at(61) + kRoundTrip);
  recipient_.on_sent(1'000, 80, false, sent_at(80));
  acknowledge(81, 80, sent_at(80) + kRoundTrip);
  EXPECT_EQ(recipient_.window_bytes(false), window);
}

TEST_F(RecipientTest, EveryPacketOfADrainAsksForAnAcknowledgement) {
  int rounds_of_drains = 0;
  for (std::uint64_t number = 100; number < 10'000; number += 100) {
    recipient_.on_window_limited(false);
    acknowledge(number + 1, number, sent_at(number) + kMillisecond);
    const bool is_draining = recipient_.window_bytes(false) < 3 * 1'472;
    EXPECT_EQ(recipient_.bytes_per_ack(false) == 0, is_draining);
    rounds_of_drains += is_draining ? 1 : 0;
  }
  EXPECT_GT(rounds_of_drains, 0);
}

TEST_F(RecipientTest, ReorderingIsForgottenAfterTwoSeconds) {
  acknowledge(11, 10, sent_at(21));
  EXPECT_TRUE(takes_next_gap_for_loss(2 * kSecond / kSpacing + 100));
}

}  // namespace
}  // namespace annulus::dataplane::links
