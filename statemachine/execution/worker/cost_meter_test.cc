// What a replica reports about costly commands.
#include "statemachine/execution/worker/cost_meter.h"

#include "statemachine/batch/cost_report.h"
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

TEST_F(CostReportTest, TheBacklogIncludesTheWaitForTheSequencerButNotThatForTheDecision) {
  const std::uint64_t first = push_write(1);
  const std::uint64_t second = push_write(2);
  first_.workers[0]->poll(kSecond, 1);
  first_.poll(3 * kSecond);
  EXPECT_EQ(backlog_of(first), 0);
  EXPECT_EQ(backlog_of(second), 2 * kSecond);
  const std::uint64_t third = push_write(3);
  first_.poll(4 * kSecond);
  EXPECT_EQ(backlog_of(third), 0);
}

}  // namespace
}  // namespace annulus::statemachine
