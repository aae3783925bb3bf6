#include "consensus/acceptor/backup_witness.h"

#include "consensus/acceptor/acceptor.h"
#include "tests/support/frames.h"

namespace annulus::consensus {
namespace {

class BackupWitnessTest : public testing::Test {
 protected:
  /// Returns when the instance was decided according to the answer.
  Nanos time_of(std::uint64_t instance, std::uint64_t needed_from = 1) {
    const BackupAsk ask{
        .needed_from = needed_from, .times_from = instance, .age_us = 500'000U, .gaps = 2U};
    effects_.clear();
    witness_.on_ask(frames_.frame(kNoNode, MessageType::kBackupAsk, ask),
                    {.chosen_below = raw(chosen_below_)}, now_, effects_);
    const Received in = frames_.carry(support::acceptor_id(0), effects_.frames().front());
    const DecisionTime first = entries<DecisionTime>(message<BackupAnswer>(in.frame), 1).front();
    return now_ - static_cast<Nanos>(first.age_us.get()) * kMicrosecond;
  }
  BackupAnswerTail tail_for(std::uint64_t instance, std::uint64_t backup = 1) {
    const BackupAsk ask{.needed_from = instance, .times_from = instance, .backup = backup};
    effects_.clear();
    witness_.on_ask(frames_.frame(kNoNode, MessageType::kBackupAsk, ask),
                    {.chosen_below = raw(chosen_below_)}, now_, effects_);
    const Received in = frames_.carry(support::acceptor_id(0), effects_.frames().front());
    return backup_tail(message<BackupAnswer>(in.frame));
  }
  void decide(std::uint64_t count, Nanos interval) {
    for (; count > 0; --count) witness_.note(++chosen_below_, now_ += interval);
  }

  support::Frames frames_;
  Effects effects_;
  const Configuration members_ = support::configuration(3);
  dataplane::BufferPool pool_{1, support::kValueBytesMax};
  Acceptor acceptor_{members_, 0, {}, pool_};
  BackupWitness witness_{members_, acceptor_.window(), nullptr, {}};
  Instance chosen_below_ = kFirstInstance;
  Nanos now_ = 0;
};

TEST_F(BackupWitnessTest, TheAgeGrowsWhileTheBackupIsSilent) {
  decide(3, kSecond);
  EXPECT_EQ(witness_.age_ms(now_), 0U);
  time_of(1);
  EXPECT_EQ(witness_.age_ms(now_ + 60 * kSecond), 60'501U);
  EXPECT_EQ(witness_.gaps(), 2U);
}

TEST_F(BackupWitnessTest, TimesAreRememberedDuringAnOutage) {
  time_of(1);
  decide(100, kSecond);
  EXPECT_EQ(time_of(1), kSecond);
  EXPECT_EQ(time_of(70), 70 * kSecond);
}

TEST_F(BackupWitnessTest, ADecisionIsNotDatedBeforeAPauseWithinItsTurn) {
  time_of(1);
  witness_.begin_turn(now_ = kSecond);
  witness_.note(++chosen_below_, now_);
  EXPECT_TRUE(witness_.awaits_turn());
  witness_.begin_turn(now_ += 30 * kMillisecond);
  EXPECT_FALSE(witness_.awaits_turn());
  witness_.begin_turn(now_ += kSecond);
  EXPECT_EQ(time_of(1), kSecond + 30 * kMillisecond);
}

TEST_F(BackupWitnessTest, ALongOutageMakesTimesCoarserButNeverEarly) {
  constexpr Nanos kStep = 36 * kMillisecond;
  constexpr std::int64_t kInAnHour = 100'000;
  time_of(1);
  decide(kInAnHour, kStep);
  for (std::int64_t instance = 1; instance < kInAnHour; instance += 997) {
    const Nanos late = time_of(instance) - instance * kStep;
    ASSERT_TRUE(late >= 0 && late < kSecond) << instance << " " << late;
  }
  time_of(kInAnHour, kInAnHour);
  decide(10, kStep);
  EXPECT_EQ(time_of(kInAnHour + 3), (kInAnHour + 3) * kStep);
}

TEST_F(BackupWitnessTest, WhatItAcceptedBeforeTheFirstQuestionHasNoTime) {
  decide(1, kSecond);
  witness_.note_accepted(Instance{3}, now_);
  EXPECT_EQ(tail_for(1).accepted_ms[0], BackupAnswerTail::kUnknown);
  EXPECT_EQ(tail_for(2).pending_ms, BackupAnswerTail::kUnknown);
  decide(2, kSecond);
  EXPECT_EQ(tail_for(2).accepted_ms[0], BackupAnswerTail::kUnknown);
  EXPECT_EQ(tail_for(3).accepted_ms[0], 0U);
  EXPECT_EQ(tail_for(2).accepted_ms[0], BackupAnswerTail::kUnknown) << "its mark is gone";
}

TEST_F(BackupWitnessTest, ADecisionThatItLearnsLateMayBeAsOldAsItsVote) {
  tail_for(1);
  witness_.note_accepted(Instance{2}, now_ += kSecond);
  witness_.note_accepted(Instance{2}, now_ += kSecond);
  EXPECT_EQ(tail_for(1).pending_ms, 1'000U);
  decide(1, 4 * kSecond);
  EXPECT_EQ(tail_for(1).accepted_ms[0], 5'000U);
}

TEST_F(BackupWitnessTest, ASecondBackupChangesNothingUntilTheFirstIsSilent) {
  tail_for(1);
  decide(2, kSecond);
  EXPECT_EQ(tail_for(3, 2).serves_another, 1);
  EXPECT_EQ(witness_.age_ms(now_), 2'001U);
  EXPECT_EQ(tail_for(1).accepted_ms[0], 0U);
  now_ += BackupWitness::kTakeoverAfter;
  EXPECT_EQ(tail_for(3, 2).serves_another, 0);
}

TEST_F(BackupWitnessTest, ACoarseMarkReachesBackToItsFirstInstance) {
  tail_for(1, 0);
  decide(2 * BackupWitness::kMarksMax, kSecond);
  for (std::uint64_t instance = 100; instance < 110; ++instance) {
    const Nanos span = tail_for(instance, 0).accepted_ms[0] * kMillisecond;
    EXPECT_LE(time_of(instance) - span, static_cast<Nanos>(instance) * kSecond);
  }
}

}  // namespace
}  // namespace annulus::consensus
