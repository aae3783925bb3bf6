// How long a client waits for a costly read before it asks another replica.
#include "consensus/proposer/busy_replicas.h"

#include <gtest/gtest.h>

#include "consensus/proposer/reader.h"
#include "tests/support/frames.h"

namespace annulus::consensus {
namespace {

class BusyReplicasTest : public testing::Test {
 protected:
  static constexpr std::uint64_t kClientEpoch = 9;

  void send_read(Nanos expected) {
    const std::uint64_t sequence = reader_.begin();
    const support::Content content = frames_.content(sequence, 100);
    reader_.send(content.value, content.bytes, 0, now_, effects_, {}, expected);
    sent_at_ = now_;
    effects_.clear();
  }
  /// Returns how long it took until the read was repeated, or `longest`. `backlog_percent` is the
  /// replica's answer as a share of the read's age, and nobody answers if it is negative.
  Nanos time_until_repeated(int backlog_percent, Nanos longest = 4 * kSecond) {
    for (; now_ - sent_at_ < longest; now_ += kMillisecond) {
      reader_.poll(now_, effects_);
      if (!support::sent(effects_, MessageType::kRead).empty()) break;
      if (!support::sent(effects_, MessageType::kBusyAsk).empty()) {
        ++questions_;
        const auto us =
            static_cast<std::uint32_t>((now_ - sent_at_) / 1'000 * backlog_percent / 100);
        if (backlog_percent >= 0) busy_.on_answer(support::learner_id(0), {kClientEpoch, us}, now_);
      }
      effects_.clear();
    }
    return now_ - sent_at_;
  }

  support::Frames frames_;
  Configuration configuration_ = support::configuration(3, 3);
  BusyReplicas busy_{configuration_, kClientEpoch};
  Reader reader_{{.busy = &busy_}, configuration_};
  Effects effects_;
  Nanos now_ = kSecond;
  Nanos sent_at_ = 0;
  int questions_ = 0;
};

TEST_F(BusyReplicasTest, ACheapReadIsRepeatedWithoutAQuestion) {
  send_read(0);
  EXPECT_LT(time_until_repeated(100), BusyReplicas::kAnswerWithin);
  EXPECT_EQ(questions_, 0);
}

TEST_F(BusyReplicasTest, ACostlyReadStaysWithABusyReplicaWhichIsAskedLessAndLessOften) {
  send_read(kMillisecond);
  EXPECT_EQ(time_until_repeated(100), 4 * kSecond);
  EXPECT_LT(questions_, 15);
}

TEST_F(BusyReplicasTest, AReplicaThatIsSilentLosesTheRead) {
  send_read(kMillisecond);
  EXPECT_LT(time_until_repeated(-1), 2 * BusyReplicas::kAnswerWithin);
  EXPECT_EQ(questions_, 1);
}

TEST_F(BusyReplicasTest, AReplicaThatIsBusyWithLaterWorkLosesTheRead) {
  send_read(kMillisecond);
  EXPECT_LT(time_until_repeated(10), 2 * BusyReplicas::kAnswerWithin);
}

TEST_F(BusyReplicasTest, AnAnswerForAnEarlierClientDoesNotCount) {
  const Nanos until = busy_.wait_until(0, now_ - kSecond, kMillisecond, now_, effects_);
  busy_.on_answer(support::learner_id(0), {kClientEpoch - 1, 1'000'000U}, now_);
  EXPECT_EQ(busy_.wait_until(0, now_ - kSecond, kMillisecond, until, effects_), until);
}

TEST_F(BusyReplicasTest, ALargeEstimateDoesNotKeepAReadWithASilentReplica) {
  send_read(10 * kSecond);
  EXPECT_LT(time_until_repeated(-1), kSecond + 2 * BusyReplicas::kAnswerWithin);
}

}  // namespace
}  // namespace annulus::consensus
