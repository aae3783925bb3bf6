#include "statemachine/storage/state_auditor.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <vector>

namespace annulus::statemachine {
namespace {

/// An auditor of a replica at rest, with a clock that the test moves.
class StateAuditorTest : public testing::Test {
 protected:
  /// Runs until the auditor takes a sample, which then lasts `duration`. Other steps take no time.
  /// Returns how long the auditor has waited for that sample.
  Nanos take_sample(Nanos duration) {
    const Nanos begin = now_;
    const std::uint64_t samples_before = samples();
    for (;;) {
      now_ = std::max(now_, auditor_.deadline());
      auditor_.step({}, {}, now_);
      if (samples() != samples_before) break;
      auditor_.on_turn(now_);
    }
    const Nanos waited = now_ - begin;
    now_ += duration;
    auditor_.on_turn(now_);
    return waited;
  }

  /// Returns the number of verification steps in a second in which so many instances are executed.
  std::uint32_t steps_in_a_second(std::uint64_t instances) {
    std::uint32_t steps = 0;
    const std::uint64_t samples_before = samples();
    for (const Nanos begin = now_; (now_ = std::max(now_, auditor_.deadline())) < begin + kSecond;
         ++steps) {
      const consensus::Instance executed{instances * now_ / kSecond};
      auditor_.step(executed, executed, now_);
      auditor_.on_turn(now_);
    }
    return steps - static_cast<std::uint32_t>(samples() - samples_before);
  }

  /// Returns the number of samples in ten seconds, if each lasts `duration`.
  std::uint64_t samples_in_ten_seconds(std::uint64_t instances_per_second, Nanos duration) {
    const std::uint64_t first = samples();
    for (const Nanos end = now_ + 10 * kSecond; now_ < end; now_ += kMillisecond) {
      const consensus::Instance executed{instances_per_second * now_ / kSecond};
      if (now_ < auditor_.deadline() && !auditor_.due_before(executed + 1, now_)) continue;
      const std::uint64_t before = samples();
      auditor_.step(executed, executed, now_);
      auditor_.on_turn(now_ + (samples() != before ? duration : 0));
    }
    return samples() - first;
  }

 private:
  std::uint64_t samples() { return auditor_.counters()[AuditCounter::kSamples].get(); }

  EngineState state_{{.sessions_max = 64, .segment_bytes = 4'096, .segments_max = 8}, {}};
  std::vector<Service*> services_;
  consensus::StateExchange exchange_;
  StateAuditor auditor_{kAuditPeriod, state_, services_, exchange_};
  Nanos now_ = 0;
};

TEST_F(StateAuditorTest, AStallDuringOneSampleDoesNotDelayTheNext) {
  take_sample(kMicrosecond);
  const Nanos usual = take_sample(2 * kSecond);
  EXPECT_EQ(take_sample(kMicrosecond), usual);
}

TEST_F(StateAuditorTest, AStallDuringTheFirstSampleDoesNotDelayTheNext) {
  take_sample(2 * kSecond);
  EXPECT_LT(take_sample(kMicrosecond), kSecond);
}

TEST_F(StateAuditorTest, ABusyReplicaVerifiesInMoreStepsThanOneAtRest) {
  EXPECT_NEAR(steps_in_a_second(20), 10, 1);
  EXPECT_NEAR(steps_in_a_second(100'000), 80, 8);
}

TEST_F(StateAuditorTest, SamplesStayOutOfTheTailUnderLoad) {
  constexpr Nanos kDuration = 200 * kMicrosecond;
  EXPECT_GT(samples_in_ten_seconds(20, kDuration), 45U);
  EXPECT_LT(samples_in_ten_seconds(100'000, kDuration), 30U);
  EXPECT_GT(samples_in_ten_seconds(100'000, 5 * kDuration), 9U) << "one a second, at least";
  EXPECT_GT(samples_in_ten_seconds(100'000, kMicrosecond), 9U);
}

TEST_F(StateAuditorTest, SamplesThatAreAlwaysSlowAreTakenRarely) {
  constexpr Nanos kDuration = 50 * kMillisecond;
  take_sample(kDuration);
  take_sample(kDuration);
  for (int i = 0; i < 3; ++i) {
    EXPECT_GE(take_sample(kDuration), StateAuditor::kPauseFactor * kDuration);
  }
}

}  // namespace
}  // namespace annulus::statemachine
