// What a replica reports about costly commands.
#include "statemachine/execution/worker/cost_meter.h"

#include "statemachine/batch/cost_report.h"
#include "statemachine/execution/worker/backlog_meter.h"
#include "statemachine/segment.h"
#include "tests/support/engine_fixture.h"
#include "tests/support/slow_stopwatch.h"

namespace annulus::statemachine {
namespace {

class CostReportTest : public EngineFixture {
 protected:
  CostReportTest()
      : EngineFixture(
            {.is_upgraded = true, .stopwatch = std::make_shared<support::SlowStopwatch>()}) {
    dynamic_cast<support::SlowStopwatch&>(*options_.stopwatch).per_call = kMillisecond;
  }

  std::uint64_t push_write(std::uint64_t sequence) {
    ++sequence_;
    first_.push(batch({put(sequence, "a", "1")}, sequence_), value_id(sequence_), ++instance_);
    return sequence_;
  }
  Nanos backlog_of(std::uint64_t value) {
    const Answer answer = first_.answer(value, kCostReportEntry);
    return reinterpret_cast<const CostReport*>(answer.bytes.data())->backlog_us * kMicrosecond;
  }
};

TEST_F(CostReportTest, TheBacklogIsTheWorkForWhichACommandHasWaitedAndNotAStall) {
  const std::uint64_t first = push_write(1);
  push_write(2);
  const std::uint64_t third = push_write(3);
  first_.workers[0]->poll(kSecond, 1);
  first_.poll(3 * kSecond);
  EXPECT_EQ(backlog_of(first), 0);
  EXPECT_EQ(backlog_of(third), 2 * kMillisecond);
  const std::uint64_t fourth = push_write(4);
  first_.poll(4 * kSecond);
  EXPECT_EQ(backlog_of(fourth), 0);
}

TEST(BacklogMeter, AHeavyCommandCountsLessForALightOne) {
  CostlyWork work;
  BacklogMeter meter(work);
  Nanos now = kSecond;
  for (int i = 0; i < 3; ++i) meter.add(40 * kMillisecond, 1, kSecond, now += 40 * kMillisecond);
  EXPECT_EQ(meter.add(20 * kMicrosecond, 1, kSecond, now += kSecond), 3 * kHeavyCommand);
  EXPECT_GE(meter.add(kHeavyCommand, 1, kSecond, now + kSecond), 120 * kMillisecond);
}

TEST(BacklogMeter, TheWorkOfOtherWorkersCountsAsFarAsTheCommandHasWaited) {
  CostlyWork work;
  BacklogMeter busy(work);
  BacklogMeter other(work);
  busy.add(kSecond, 1, kSecond, 2 * kSecond);
  EXPECT_EQ(other.add(kMillisecond, 1, 2 * kSecond - 30 * kMillisecond, 2 * kSecond + kMillisecond),
            30 * kMillisecond);
}

TEST(BacklogMeter, HeavyWorkCountsAsLongAsItTakesOnABusyMachine) {
  CostlyWork work;
  BacklogMeter meter(work);
  meter.add(40 * kMillisecond, 1, kSecond, kSecond + 200 * kMillisecond, 5);
  EXPECT_EQ(meter.add(40 * kMillisecond, 1, kSecond, 3 * kSecond, 5), 200 * kMillisecond);
}

TEST(BacklogMeter, ABacklogMayBeLongerThanItsMarks) {
  CostlyWork work;
  BacklogMeter meter(work);
  Nanos backlog = 0;
  for (Nanos now = kSecond + kMillisecond; now <= 4 * kSecond; now += kMillisecond) {
    backlog = meter.add(kMillisecond, 1, kSecond, now);
  }
  EXPECT_EQ(backlog, 3 * kSecond - kMillisecond);
}

class CostMeterTest : public testing::Test {
 protected:
  CostMeterTest() {
    usage = {};
    readings = 0;
    clock_.set(kSecond);
  }
  void compute(Nanos time) {
    clock_.advance(time);
    usage.on_cpu += time;
  }
  void leave_cpu(Nanos time, std::int64_t& reasons) {
    clock_.advance(time);
    ++reasons;
  }
  template <typename Work>
  Nanos cost_of(const Work& work) {
    meter_.begin_call();
    work();
    meter_.end_call(0, 1);
    return meter_.take();
  }

  static inline ThreadUsage usage;
  static inline int readings = 0;
  dataplane::ManualClock clock_;
  consensus::Timeline timeline_;
  CostMeter meter_{&clock_,
                   [] {
                     ++readings;
                     return usage;
                   },
                   timeline_, 1};
};

TEST_F(CostMeterTest, TimeOffTheCpuIsNoCost) {
  for (int call = 0; call < 3; ++call) {
    const Nanos cost = cost_of([&] {
      compute(2 * kMicrosecond);
      leave_cpu(30 * kMillisecond, usage.preemptions);
    });
    EXPECT_EQ(cost, 2 * kMicrosecond);
  }
}

TEST_F(CostMeterTest, OneStallIsNoSlowdown) {
  const auto share_cpu = [&] {
    compute(10 * kMillisecond);
    leave_cpu(30 * kMillisecond, usage.preemptions);
  };
  cost_of(share_cpu);
  EXPECT_EQ(meter_.slowdown(), 1);
  cost_of(share_cpu);
  EXPECT_EQ(meter_.slowdown(), 4);
}

TEST_F(CostMeterTest, ARestBetweenLongCallsDoesNotMakeThemCheap) {
  for (int call = 0; call < 3; ++call) {
    EXPECT_EQ(cost_of([&] { compute(kMillisecond); }), kMillisecond);
    leave_cpu(5 * kMillisecond, usage.sleeps);
  }
}

TEST_F(CostMeterTest, OnlyAServiceThatBlocksInCallAfterCallIsBilledForIt) {
  const auto block = [&] { leave_cpu(5 * kMillisecond, usage.sleeps); };
  EXPECT_EQ(cost_of(block), 0);
  EXPECT_EQ(cost_of(block), 5 * kMillisecond);
  compute(100 * kMillisecond);
  EXPECT_EQ(cost_of(block), 0);
}

TEST_F(CostMeterTest, CheapCallsRarelyAskTheKernel) {
  for (int call = 0; call < 10'000; ++call) cost_of([&] { compute(5 * kMicrosecond); });
  EXPECT_EQ(readings, 5);
}

TEST_F(CostMeterTest, TheCopyOfASegmentForACheckpointIsNoCost) {
  struct SlowCopier final : SegmentCopier {
    explicit SlowCopier(dataplane::ManualClock& its_clock) : clock(its_clock) {}
    void copy_now(SegmentId id) override {
      clock.advance(kMillisecond);
      store.unprotect(id);
    }
    void cancel() override {}

    dataplane::ManualClock& clock;
    SegmentStore store{1, 8'192, 1};
  } copier(clock_);
  const SegmentId id = *copier.store.create(0);
  copier.store.protect(id, copier);
  const Nanos cost = cost_of([&] {
    copier.store.before_change(id);
    usage.on_cpu += kMillisecond;
    compute(kMicrosecond);
  });
  EXPECT_FALSE(copier.store.is_protected(id));
  EXPECT_EQ(cost, kMicrosecond);
}

}  // namespace
}  // namespace annulus::statemachine
