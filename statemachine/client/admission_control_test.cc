// How many commands a client lets through, alone and in a model of many clients before one worker.
#include "statemachine/client/admission_control.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <vector>

#include "statemachine/client/fair_queue.h"

namespace annulus::statemachine {
namespace {

using AdmissionVerdict = Admittance::Verdict;
using Evidence = AdmissionControl::Evidence;
constexpr std::uint16_t kSomeKind = 7;
constexpr std::uint16_t kOtherKind = 8;

class AdmissionControlTest : public testing::Test {
 protected:
  AdmissionVerdict verdict(std::uint16_t kind = kSomeKind, std::uint32_t stream = 0) {
    return admission_.judge(kind, stream, now_).verdict;
  }
  /// Sends commands for as long as they are admitted, and returns how many.
  std::size_t fill(std::uint16_t kind = kSomeKind, std::uint32_t stream = 0,
                   std::size_t most = 10'000) {
    std::size_t count = 0;
    for (; count < most && verdict(kind, stream) <= AdmissionVerdict::kFits; ++count) {
      sent_.push_back({admission_.estimate(kind, stream), stream});
      admission_.charge(sent_.back().cost);
    }
    return count;
  }
  /// A command without a `cost` is not reported.
  void answer_all(Nanos cost = 0, std::size_t reply_bytes = 0, Nanos backlog = 0) {
    for (const AdmissionControl::Reported& each : std::exchange(sent_, {})) {
      if (cost != 0) admission_.on_report({&each, 1}, cost, backlog, now_ - backlog, now_);
      if (admission_.is_of_interest(each.cost, reply_bytes)) {
        admission_.on_answer(each, cost == 0 ? Evidence::kCheap : Evidence::kReported, reply_bytes);
      }
      admission_.release(each.cost);
    }
  }
  /// The kind is cheap, and has had so many commands under way.
  void use_cheaply(std::size_t concurrency, std::uint16_t kind = kSomeKind) {
    for (std::size_t sent = 0; sent < concurrency; answer_all()) sent = fill(kind, 0, concurrency);
  }
  /// So many commands of this cost go one after another, without any backlog.
  void use_calmly(int commands, Nanos cost) {
    for (; commands > 0; --commands) {
      admission_.poll(now_ += cost);
      ASSERT_EQ(fill(kSomeKind, 0, 1), 1U);
      answer_all(cost);
    }
  }

  AdmissionControl admission_{true};
  std::vector<AdmissionControl::Reported> sent_;
  Nanos now_ = kSecond;
};

TEST_F(AdmissionControlTest, AKindThatBeginsCheapIsWatchedOnlyOnceItIsCostly) {
  const CommandCost cheap{.kind = kSomeKind};
  ASSERT_EQ(fill(), 1U);
  answer_all();
  EXPECT_FALSE(admission_.is_of_interest(cheap, 0));
  ASSERT_EQ(fill(kSomeKind, 0, 1), 1U);
  answer_all(kMillisecond);
  EXPECT_TRUE(admission_.is_of_interest(cheap, 0));
  EXPECT_EQ(admission_.estimate(kSomeKind, 0).nanos, kMillisecond);
}

TEST_F(AdmissionControlTest, TheFirstCommandOfAKindGoesAloneAndHoldsUpNoOtherKind) {
  EXPECT_EQ(fill(), 1U);
  EXPECT_EQ(verdict(), AdmissionVerdict::kKindFull);
  EXPECT_EQ(fill(kOtherKind), 1U);
  EXPECT_EQ(fill(9 + kConstantTime), 10'000U);
  EXPECT_EQ(fill(0), 10'000U);
}

TEST_F(AdmissionControlTest, TheLimitOfACheapKindDoublesWithItsUseAndShrinksWithoutIt) {
  use_cheaply(1);
  for (std::size_t limit = AdmissionControl::kLimitLeast; limit < 10'000; limit *= 2) {
    EXPECT_EQ(fill(), limit);
    answer_all();
  }
  admission_.poll(now_ += 20 * kSecond);
  EXPECT_EQ(fill(), AdmissionControl::kLimitLeast);
}

TEST_F(AdmissionControlTest, RepliesThatWaitForTheirUserDoNotFillTheirKind) {
  use_cheaply(1);
  ASSERT_EQ(fill(), AdmissionControl::kLimitLeast);
  for (int turn = 0; turn < 2; ++turn) {
    for (AdmissionControl::Reported& each : sent_) admission_.release_early(each.cost);
  }
  const std::vector waiting = std::exchange(sent_, {});
  EXPECT_EQ(fill(), AdmissionControl::kLimitLeast);
  for (const AdmissionControl::Reported& each : waiting) admission_.release(each.cost);
  EXPECT_EQ(verdict(), AdmissionVerdict::kKindFull);
}

TEST_F(AdmissionControlTest, TheLimitIsTwiceTheConcurrencyThatAKindHasHad) {
  for (int round = 0; round < 100; ++round) use_cheaply(20);
  EXPECT_EQ(fill(), 40U);
}

TEST_F(AdmissionControlTest, AKindThatIsInUseKeepsMostOfItsLimitForTheNextStall) {
  admission_.poll(now_);
  use_cheaply(1'000);
  for (int second = 0; second < 4; ++second) {
    use_cheaply(10);
    admission_.poll(now_ += kSecond);
  }
  EXPECT_GT(fill(), 1'000U);
}

TEST_F(AdmissionControlTest, ADeepPipelineDoesNotRaiseTheLimitForOtherStreams) {
  use_cheaply(100, kSomeKind + kFollowUp);
  EXPECT_EQ(fill(), AdmissionControl::kLimitLeast);
  EXPECT_GE(fill(kSomeKind + kFollowUp), 100U);
}

TEST_F(AdmissionControlTest, LightCommandsDoNotWaitForHeavyOnes) {
  fill(kOtherKind);
  answer_all(20 * kMicrosecond);
  fill();
  answer_all(40 * kMillisecond, 0, kSecond);
  ASSERT_EQ(verdict(), AdmissionVerdict::kWindowFull);
  EXPECT_EQ(fill(kOtherKind, 1), AdmissionControl::kLimitLeast);
}

TEST_F(AdmissionControlTest, AStreamThatUsesACostlyKindCheaplyComesFirst) {
  fill(kSomeKind, 1);
  answer_all(kMillisecond);
  fill(kSomeKind, 2, 1);
  answer_all();
  fill(kSomeKind, 1, 1);
  answer_all(kMillisecond);
  const auto last_cost = [&](std::uint32_t stream) {
    return admission_.judge(kSomeKind, stream, now_).last_cost;
  };
  EXPECT_LT(last_cost(2), last_cost(3));
  EXPECT_LT(last_cost(3), last_cost(1));
}

TEST_F(AdmissionControlTest, AStallDoesNotHoldBackTheUsualLoad) {
  admission_.poll(now_);
  use_cheaply(2'000);
  use_calmly(3'000, 100 * kMicrosecond);
  EXPECT_GT(fill(), 1'500U);
  EXPECT_EQ(verdict(), AdmissionVerdict::kWindowFull);
}

TEST_F(AdmissionControlTest, TheUsualLoadOfAKindAdmitsFewCommandsThatHaveTurnedCostly) {
  use_cheaply(2'000);
  use_calmly(1, 50 * kMillisecond);
  EXPECT_EQ(fill(), 5U);
}

TEST_F(AdmissionControlTest, ALastingOverloadIsNoUsualLoad) {
  use_cheaply(2'000);
  for (int round = 0; round < 100; ++round) {
    admission_.poll(now_ += 30 * kMillisecond);
    fill();
    answer_all(100 * kMicrosecond, 0, 21 * kMillisecond);
  }
  admission_.poll(now_ += 30 * kMillisecond);
  EXPECT_LT(fill(), 200U);
}

TEST_F(AdmissionControlTest, ACommandOfConstantTimeIsFreeUnlessItsOwnStreamHasTakenLong) {
  constexpr std::uint16_t kConstant = kSomeKind + kConstantTime;
  fill(kConstant, 1, 1);
  answer_all(200 * kMicrosecond, 0, kSecond);
  EXPECT_EQ(verdict(kConstant, 1), AdmissionVerdict::kFree);
  fill(kConstant, 1, 1);
  answer_all(2 * kMillisecond);
  EXPECT_EQ(verdict(kConstant, 2), AdmissionVerdict::kFree);
  EXPECT_EQ(fill(kConstant, 1), 2U);
  answer_all();
  EXPECT_EQ(verdict(kConstant, 1), AdmissionVerdict::kFree);
}

TEST_F(AdmissionControlTest, CostlyCommandsFillTheWindowAndCheapOnesPassThem) {
  fill(kOtherKind);
  answer_all();
  fill();
  answer_all(kMillisecond);
  EXPECT_EQ(fill(), 4U);
  EXPECT_EQ(verdict(), AdmissionVerdict::kWindowFull);
  EXPECT_EQ(verdict(kOtherKind), AdmissionVerdict::kFree);
}

TEST_F(AdmissionControlTest, AStreamStaysCostlyWhileOthersUseItsKindCheaply) {
  fill(kSomeKind, 1);
  answer_all(kMillisecond);
  for (int i = 0; i < 10; ++i) {
    fill(kSomeKind, 2, 1);
    answer_all();
  }
  admission_.poll(now_ += 3 * kSecond);
  EXPECT_EQ(verdict(kSomeKind, 2), AdmissionVerdict::kFree);
  EXPECT_EQ(fill(kSomeKind, 1), 4U);
}

TEST_F(AdmissionControlTest, ACheapCommandInACostlyCallIsNotBlamedForIt) {
  fill(kOtherKind);
  answer_all();
  fill();
  answer_all(kMillisecond);
  fill(kSomeKind, 1, 1);
  fill(kOtherKind, 2, 1);
  admission_.on_report(sent_, kMillisecond, 0, now_, now_);
  EXPECT_EQ(verdict(kOtherKind, 2), AdmissionVerdict::kFree);
}

TEST_F(AdmissionControlTest, ACommandOfConstantTimeIsNotBlamedForASurprise) {
  constexpr std::uint16_t kConstant = kOtherKind + kConstantTime;
  fill();
  answer_all();
  fill(kSomeKind, 1, 1);
  fill(kConstant, 2, 1);
  admission_.on_report(sent_, kMillisecond, 0, now_, now_);
  EXPECT_EQ(verdict(kConstant, 2), AdmissionVerdict::kFree);
  EXPECT_NE(verdict(kSomeKind, 1), AdmissionVerdict::kFree);
}

TEST_F(AdmissionControlTest, LongRepliesAreBoundedByTheirBytesAlsoInConstantTime) {
  constexpr std::uint16_t kKind = kSomeKind + kConstantTime;
  fill(kKind, 0, 1);
  answer_all(0, 64U << 10U);
  EXPECT_EQ(fill(kKind), 48U);
  answer_all(0, 1U << 20U);
  EXPECT_EQ(fill(kKind), 6U);
  answer_all(0, 4U << 20U);
  EXPECT_EQ(fill(kKind), 4U);
  answer_all(0, 60U << 20U);
  EXPECT_EQ(fill(kKind), 1U);
}

TEST_F(AdmissionControlTest, AKindThatIsCostlyOnlyAtTimesLosesItsLimitInABacklog) {
  use_cheaply(256);
  fill(kSomeKind, 0, 256);
  admission_.on_report({sent_.data(), 1}, 5 * kMillisecond, kSecond, now_, now_);
  admission_.on_report({&sent_[1], 1}, 5 * kMillisecond, kSecond, now_, now_);
  for (const AdmissionControl::Reported& each : std::exchange(sent_, {})) {
    admission_.release(each.cost);
  }
  for (int i = 0; i < 10; ++i) admission_.on_answer({{.kind = kSomeKind}}, Evidence::kCheap, 0);
  EXPECT_EQ(fill(), 64U);
}

TEST_F(AdmissionControlTest, AnAnswerFromACacheDoesNotMakeAKindCheap) {
  fill();
  admission_.on_answer(sent_[0], Evidence::kNone, 0);
  admission_.release(std::exchange(sent_, {})[0].cost);
  EXPECT_EQ(fill(), 1U);
}

TEST_F(AdmissionControlTest, ALateReportTellsTheBacklogOnlyAfterAnAnswerFromACache) {
  fill();
  answer_all(kMillisecond);
  admission_.on_late_report(kMillisecond, kSecond, now_ += kSecond);
  ASSERT_EQ(fill(kSomeKind, 0, 1), 1U);
  admission_.on_answer(sent_[0], Evidence::kNone, 0);
  admission_.release(std::exchange(sent_, {})[0].cost);
  EXPECT_EQ(verdict(), AdmissionVerdict::kFits);
  admission_.on_late_report(kMillisecond, kSecond, now_ += kSecond);
  admission_.poll(now_ + 5 * kSecond);
  EXPECT_EQ(verdict(), AdmissionVerdict::kWindowFull);
}

TEST_F(AdmissionControlTest, ABurstThatWasThoughtCheapEndsInOneShortPause) {
  use_cheaply(256);
  fill(kSomeKind, 0, 256);
  admission_.poll(now_ += 20 * kSecond);
  const Nanos begun = now_;
  for (const AdmissionControl::Reported& each : std::exchange(sent_, {})) {
    admission_.on_report({&each, 1}, 10 * kMillisecond, now_ - begun, begun,
                         now_ + 10 * kMillisecond);
    admission_.release(each.cost);
    now_ += 10 * kMillisecond;
  }
  now_ += 500 * kMillisecond;
  EXPECT_NE(fill(), 0U);
}

TEST_F(AdmissionControlTest, ACostlyKindIsStillKnownForItAfterALongRest) {
  fill();
  answer_all(kMillisecond);
  admission_.poll(now_ += 60 * kSecond);
  EXPECT_EQ(fill(), 4U);
}

TEST_F(AdmissionControlTest, AKindThatHasLongBeenCheapCanBecomeCostly) {
  fill();
  answer_all();
  admission_.poll(now_ += 60 * kSecond);
  fill(kSomeKind, 0, 1);
  answer_all(kMillisecond);
  EXPECT_EQ(fill(), 4U);
}

TEST_F(AdmissionControlTest, AReportOfCommandsWithoutAKindCausesNoPause) {
  fill(0, 0, 1);
  answer_all(10 * kMillisecond, 0, kSecond);
  EXPECT_EQ(verdict(), AdmissionVerdict::kFits);
}

TEST_F(AdmissionControlTest, TheDeadlineIsTheEndOfAPause) {
  fill();
  answer_all(10 * kMillisecond, 0, kSecond);
  const Nanos deadline = admission_.deadline(now_);
  ASSERT_LT(deadline, now_ + kSecond);
  now_ = deadline - 1;
  EXPECT_EQ(verdict(), AdmissionVerdict::kWindowFull);
  now_ = deadline;
  EXPECT_EQ(verdict(), AdmissionVerdict::kFits);
  EXPECT_EQ(admission_.deadline(now_), kNever);
}

TEST_F(AdmissionControlTest, AWindowThatIsNotFullDoesNotGrow) {
  for (int round = 0; round < 10; ++round, now_ += kSecond) {
    admission_.poll(now_);
    fill(kSomeKind, 0, 1);
    answer_all(kMillisecond);
  }
  EXPECT_EQ(fill(), 4U);
}

TEST_F(AdmissionControlTest, TheWindowOpensAgainWhenTheBacklogHasGone) {
  fill();
  answer_all(kMillisecond, 0, kSecond);
  for (int round = 0; round < 10; ++round) {
    now_ += kSecond;
    fill();
    answer_all(kMillisecond);
  }
  EXPECT_GT(fill(), 4U);
}

TEST(FairQueue, SendersShareTimeAndNotTurns) {
  const std::vector<Nanos> costs{kMillisecond, 5 * kMillisecond, 40 * kMillisecond};
  std::vector<Nanos> times(costs.size());
  FairQueue<std::size_t> queue;
  for (std::size_t sender = 0; sender < costs.size(); ++sender) queue.push(sender, 0);
  for (int turn = 0; turn < 10'000; ++turn) {
    const std::size_t sender = queue.pop();
    queue.charge(costs[sender]);
    queue.push(sender, costs[sender]);
    times[sender] += costs[sender];
  }
  EXPECT_LT(std::ranges::max(times), std::ranges::min(times) * 11 / 10);
}

TEST(FairQueue, ACheapSenderWaitsForFewOfManyCostlyOnes) {
  constexpr int kCheap = -1;
  constexpr Nanos kCost = 40 * kMillisecond;
  FairQueue<int> queue;
  for (int sender = 0; sender < 200; ++sender) queue.push(sender, kCost);
  for (int round = 0; round < 1'000; ++round) {
    queue.push(kCheap, 20 * kMicrosecond);
    int waited = 0;
    for (bool is_served = false; !is_served; ++waited) {
      const int sender = queue.pop();
      is_served = sender == kCheap;
      queue.charge(is_served ? 20 * kMicrosecond : kCost);
      if (!is_served) queue.push(sender, kCost);
    }
    ASSERT_LE(waited, 5) << round;
    const int costly = queue.pop();
    queue.charge(kCost);
    queue.push(costly, kCost);
  }
}

struct OverloadModel {
  std::size_t clients = 0;
  Nanos cost = 0;
  Nanos slowdown = 1;  // The worker has only such a part of its CPU.
};

/// Clients that always have a further command send to one worker, over a round trip of 1 ms.
class OverloadModelTest : public testing::TestWithParam<OverloadModel> {
 protected:
  static constexpr Nanos kStep = kMillisecond;

  struct Job {
    std::size_t client = 0;
    AdmissionControl::Reported command;
    Nanos backlog = 0;
    Nanos sent_at = 0;
    Nanos answered_at = 0;
  };

  void run_for(Nanos duration) {
    const Nanos cost = GetParam().cost;
    for (const Nanos end = now_ + duration; now_ < end; now_ += kStep) {
      for (; !jobs_.empty() && jobs_.front().answered_at <= now_; jobs_.pop_front()) {
        const Job& job = jobs_.front();
        AdmissionControl& client = clients_[job.client];
        client.on_report({&job.command, 1}, cost, job.backlog, job.sent_at, now_);
        client.on_answer(job.command, Evidence::kReported, 0);
        client.release(job.command.cost);
        ++answers_[job.client];
        longest_backlog_ = std::max(longest_backlog_, job.backlog);
      }
      for (std::size_t i = 0; i < clients_.size(); ++i) send_all_of(i, cost);
    }
  }
  void send_all_of(std::size_t number, Nanos cost) {
    AdmissionControl& client = clients_[number];
    client.poll(now_);
    for (CommandCost next = client.estimate(kSomeKind, 0);
         client.judge(kSomeKind, 0, now_).verdict <= AdmissionVerdict::kFits;) {
      client.charge(next);
      const Nanos wait = std::max<Nanos>(free_at_ - now_, 0);
      free_at_ = now_ + wait + cost * GetParam().slowdown;
      jobs_.push_back({number, {next}, wait / GetParam().slowdown, now_, free_at_ + kStep});
    }
  }

  std::vector<AdmissionControl> clients_{GetParam().clients, AdmissionControl(true)};
  std::vector<std::uint64_t> answers_ = std::vector<std::uint64_t>(GetParam().clients);
  std::deque<Job> jobs_;
  Nanos now_ = kSecond;
  Nanos free_at_ = 0;
  Nanos longest_backlog_ = 0;
};

TEST_P(OverloadModelTest, TheWorkerStaysBusyWithAShortBacklogAndClientsShareIt) {
  const Nanos round = GetParam().cost * std::ssize(clients_);
  const Nanos period = std::max(5 * round, 3 * kSecond) * GetParam().slowdown;
  run_for(period);
  if (clients_.size() == 1) {
    EXPECT_LT(longest_backlog_, 4 * WorkWindow::target_for(GetParam().cost));
  }
  std::ranges::fill(answers_, 0);
  longest_backlog_ = 0;
  run_for(period);
  const auto answers = static_cast<Nanos>(std::ranges::fold_left(answers_, 0UL, std::plus()));
  EXPECT_GT(answers * GetParam().cost * GetParam().slowdown, period * 9 / 10);
  EXPECT_LT(longest_backlog_, 3 * WorkWindow::target_for(GetParam().cost) + round / 3);
  EXPECT_GT(static_cast<Nanos>(std::ranges::min(answers_)) * std::ssize(clients_), answers / 3);
}

INSTANTIATE_TEST_SUITE_P(
    Loads, OverloadModelTest,
    testing::Values(OverloadModel{1, 50 * kMicrosecond}, OverloadModel{1, 4 * kMillisecond},
                    OverloadModel{1, 300 * kMillisecond}, OverloadModel{6, 4 * kMillisecond},
                    OverloadModel{200, 100 * kMicrosecond}, OverloadModel{200, kMillisecond},
                    OverloadModel{200, 5 * kMillisecond}, OverloadModel{50, 50 * kMillisecond},
                    OverloadModel{1, 40 * kMillisecond, 10},
                    OverloadModel{6, 4 * kMillisecond, 3}));

}  // namespace
}  // namespace annulus::statemachine
