#include "statemachine/execution/worker/cost_meter.h"

#include <algorithm>

namespace annulus::statemachine {
namespace {

/// A call that follows a rest may be billed too little, by at most the age of the last reading. So
/// the readings are frequent for a second after a long call.
constexpr Nanos kUsagePeriod = 10 * kMillisecond;
constexpr Nanos kUsagePeriodAfterLongCall = 200 * kMicrosecond;

}  // namespace

void CostMeter::renew_usage(Nanos now) {
  usage_ = read_usage_();
  usage_read_at_ = now;
  const bool has_long_calls = now - long_call_ended_ < kSecond;
  usage_due_at_ = now + (has_long_calls ? kUsagePeriodAfterLongCall : kUsagePeriod);
}

/// A service that blocks in one call after another holds its worker as if it computed. A single
/// such call may have met a stopped process, or a page that had to be read.
Nanos CostMeter::without_time_off_cpu(Nanos spent, Nanos now) {
  if (read_usage_ == nullptr) return spent;
  const ThreadUsage before = usage_;
  const Nanos passed = now - usage_read_at_;
  const bool follows_long_call = call_began_ - std::exchange(long_call_ended_, now) < spent;
  renew_usage(now);
  const Nanos off_cpu = std::clamp<Nanos>(passed - (usage_.on_cpu - before.on_cpu), 0, spent);
  const bool has_blocked = off_cpu > spent / 2 && usage_.sleeps != before.sleeps &&
                           usage_.preemptions == before.preemptions;
  const bool keeps_blocking = std::exchange(has_blocked_, has_blocked) && has_blocked;
  const Nanos cost = keeps_blocking && follows_long_call ? spent : spent - off_cpu;
  if (cost >= kHeavyCommand) {
    slowdowns_ = {slowdowns_[1], static_cast<double>(spent) / static_cast<double>(cost)};
  }
  return cost;
}

}  // namespace annulus::statemachine
