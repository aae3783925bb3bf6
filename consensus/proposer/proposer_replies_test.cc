// How long a proposer waits for a reply, and whom it asks then.
#include "consensus/proposer/proposer.h"

#include <gtest/gtest.h>

#include <utility>
#include <vector>

#include "tests/support/proposer_fixture.h"

namespace annulus::consensus {
namespace {

using support::kFirst;
using support::ProposerTest;
using support::Sent;

/// A proposer whose replies take a millisecond.
class MeasuredProposerTest : public ProposerTest {
 protected:
  MeasuredProposerTest() {
    start();
    ack(0, 1, 100'000, 0);
    for (int i = 0; i < 2'000; ++i) answer_after(1, kMillisecond);
  }
  std::uint64_t next() { return proposer().next_sequence(); }
  void answer_after(std::uint64_t values, Nanos delay) {
    const std::uint64_t first = next();
    for (std::uint64_t i = 0; i < values; ++i) propose(now_);
    now_ += delay;
    for (std::uint64_t i = 0; i < values; ++i) replied(first + i, now_);
    effects_.clear();
  }
  Nanos timeout() {
    propose(now_);
    const Nanos due = proposer().poll(now_, effects_);
    replied(next() - 1, now_);
    return due - now_;
  }
  /// Proposes one value for each of `repliers`, which the coordinator orders at once.
  std::uint64_t order(std::initializer_list<std::uint16_t> repliers, std::uint32_t bytes = 64) {
    for (const std::uint16_t replier : repliers) propose(now_, bytes, replier);
    ack(0, next(), 100'000, now_);
    sent();
    return next() - repliers.size();
  }
  std::vector<Sent> wait(Nanos time) {
    const Nanos from = std::exchange(now_, now_ + time);
    return poll_until(from, now_);
  }

  Nanos now_ = 0;
};

TEST_F(MeasuredProposerTest, AReplicaThatIsBehindIsAvoidedUnlessAllAre) {
  const std::uint64_t first = order({0, 1, 0});
  proposer().on_reply(first, {.replica = 0, .is_behind = true}, now_);
  for (int i = 0; i < 3; ++i) EXPECT_EQ(proposer().next_replier(now_), 1);
  proposer().on_reply(first + 1, {.replica = 1, .is_behind = true}, now_);
  EXPECT_FALSE(proposer().suspects(1));
  proposer().on_reply(first + 2, {.replica = 0}, now_);
  EXPECT_FALSE(proposer().suspects(0));
}

TEST_F(MeasuredProposerTest, RepliesAdaptTheTimeout) {
  EXPECT_GT(timeout(), kMillisecond);
  EXPECT_LT(timeout(), 3 * kMillisecond);
  for (int i = 0; i < 40; ++i) answer_after(1, 300 * kMillisecond);
  EXPECT_GT(timeout(), 300 * kMillisecond);
}

TEST_F(MeasuredProposerTest, ValuesLateTogetherCountAsOne) {
  answer_after(8, 100 * kMillisecond);
  const Nanos once = timeout();
  EXPECT_GT(once, 3 * kMillisecond);
  EXPECT_LT(once, 5 * kMillisecond);
}

TEST_F(MeasuredProposerTest, RetriesDoNotRaiseTheTimeout) {
  for (int i = 0; i < 100; ++i) {
    const std::uint64_t sequence = order({0});
    ASSERT_FALSE(wait(2 * kFirst).empty());
    replied(sequence, now_, 1);
  }
  EXPECT_LT(timeout(), 3 * kMillisecond);
}

TEST_F(MeasuredProposerTest, LoneValueIsAskedForAtEachReplicaInTurnAfterTheSlowRetry) {
  const std::uint64_t sequence = order({1});
  EXPECT_TRUE(wait(kFirst - 1).empty());
  EXPECT_EQ(wait(kMillisecond), std::vector{query(0, sequence)});
  EXPECT_EQ(proposer().queries_unanswered(sequence), 0u);
  EXPECT_EQ(wait(2 * kMillisecond), std::vector{query(1, sequence)});
  EXPECT_EQ(proposer().queries_unanswered(sequence), 1u);
}

TEST_F(MeasuredProposerTest, OnlyTheOldestIsAskedForWhenAllAreLate) {
  const std::uint64_t first = order({0, 1, 0, 1});
  const std::vector<Sent> asked = wait(kSecond);
  EXPECT_FALSE(asked.empty());
  for (const Sent& each : asked) EXPECT_EQ(each.sequence, first);
}

TEST_F(MeasuredProposerTest, LongValueIsNotAskedForWhileItWaitsAtTheCoordinator) {
  propose(now_, 30'000);
  const std::uint64_t sequence = next() - 1;
  sent();
  for (int i = 0; i < 100; ++i) {
    EXPECT_TRUE(wait(5 * kMillisecond).empty());
    answer_probe(sequence + 1, sequence, now_);
  }
  answer_probe(sequence + 1, sequence + 1, now_);
  EXPECT_TRUE(wait(kFirst).empty());
  EXPECT_FALSE(wait(kFirst).empty());
}

TEST_F(MeasuredProposerTest, ReplyThatKeepsArrivingIsNotAskedForElsewhere) {
  const std::uint64_t first = order({0, 0, 1});
  replied(first + 2, now_, 1);
  for (int frame = 0; frame < 50; ++frame) {
    proposer().on_reply(first, {.replica = 0, .more_follows = true}, now_);
    EXPECT_TRUE(wait(40 * kMillisecond).empty());
    EXPECT_TRUE(proposer().reply_is_arriving(first, now_));
  }
  EXPECT_FALSE(wait(20 * kMillisecond).empty());
  EXPECT_FALSE(proposer().reply_is_arriving(first, now_));
}

TEST_F(MeasuredProposerTest, PacketsOfAReplyExtendTheWaitButNotForEver) {
  order({0});
  Nanos waited = 0;
  for (; waited < kSecond && wait(10 * kMillisecond).empty(); waited += 10 * kMillisecond) {
    links_.states[learner(0)].received_at = now_;
  }
  EXPECT_GT(waited, 200 * kMillisecond);
  EXPECT_LT(waited, 400 * kMillisecond);
}

TEST_F(MeasuredProposerTest, ReplyThatItsReplicaPassedByIsAskedForThoughOthersKeepArriving) {
  const std::uint64_t dropped = order({0});
  std::vector<Sent> asked;
  for (int i = 0; i < 6 && asked.empty(); ++i) {
    asked = wait(kMillisecond / 2);
    replied(order({0}), now_, 0);
  }
  EXPECT_EQ(asked, std::vector{query(1, dropped)});
}

TEST_F(MeasuredProposerTest, AfterAStandstillItWaitsForTheAnswersFirst) {
  const std::uint64_t first = order({0, 1});
  replied(first + 1, now_, 1);
  now_ += 12 * kSecond;
  EXPECT_TRUE(wait(kMillisecond).empty());
  EXPECT_TRUE(probes_.empty());
  EXPECT_EQ(wait(2 * kMillisecond), std::vector{query(1, first)});
  replied(first, now_, 0);
  EXPECT_LT(timeout(), 5 * kMillisecond);
}

TEST_F(ProposerTest, RepliersTakeTurnsAndALateOneIsAvoidedUntilItAnswers) {
  start();
  EXPECT_NE(proposer().next_replier(0), proposer().next_replier(0));
  propose(0, 64, 1);
  ack(0, 2, 20, 1);
  proposer().poll(2 * kFirst, effects_);
  for (int i = 0; i < 4; ++i) EXPECT_EQ(proposer().next_replier(2 * kFirst), 0);
  // Once the suspicion has aged, a single value tries it.
  const Nanos later = kFirst + kSecond;
  int tried = 0;
  for (int i = 0; i < 6; ++i) tried += proposer().next_replier(later) == 1;
  EXPECT_EQ(tried, 1);
  proposer().on_reply(1, {1}, later);
  EXPECT_NE(proposer().next_replier(later), proposer().next_replier(later));
}

TEST_F(ProposerTest, AFarReplicaLosesItsTurnsAsTheReplier) {
  constexpr std::uint16_t kFar = 1;
  start();
  ack(0, 1, 100'000, 0);
  Nanos now = 0;
  for (std::uint64_t sequence = 1; sequence <= 40; ++sequence) {
    const std::uint16_t replier = proposer().next_replier(now);
    propose(now, 64, replier);
    now += replier == kFar ? 5 * kMillisecond : 100 * kMicrosecond;
    replied(sequence, now, replier);
    effects_.clear();
  }
  for (int i = 0; i < 4; ++i) EXPECT_NE(proposer().next_replier(now), kFar);
}

}  // namespace
}  // namespace annulus::consensus
