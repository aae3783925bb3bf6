// Measures how long one worker spends in the calls of services, so that clients can be told what
// their commands cost, and operators what each service takes. A cost leaves out the copies for a
// checkpoint and the time off the CPU. No result depends on it. The worker's core owns it.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <utility>
#include <vector>

#include "consensus/learner/timeline.h"
#include "dataplane/clock.h"
#include "statemachine/batch/cost_report.h"
#include "statemachine/execution/worker/costly_calls.h"
#include "statemachine/execution/worker/thread_usage.h"
#include "statemachine/storage/copy_timer.h"

namespace annulus::statemachine {

class CostMeter {
 public:
  /// What one service has executed. Any thread may read it.
  struct alignas(64) ServiceTotals {
    dataplane::Counter commands;
    dataplane::Counter nanos;
  };

  /// The first two are as in EngineOptions. `stopwatch` and `timeline` outlive the meter.
  CostMeter(dataplane::Clock* stopwatch, ThreadUsage (*read_usage)(), consensus::Timeline& timeline,
            std::size_t services)
      : stopwatch_(stopwatch),
        read_usage_(read_usage),
        timeline_(timeline),
        totals_(services),
        usage_due_at_(read_usage != nullptr ? 0 : kNever) {}

  const ServiceTotals& totals(std::size_t service) const { return totals_[service]; }

  void begin_turn(Nanos now) {
    now_ = turn_began_ = now;
    timeline_.on_turn(now);
  }
  /// The time of the turn, plus that of the calls in it.
  Nanos now() const { return now_; }

  void begin_call() {
    if (stopwatch_ == nullptr) return;
    call_began_ = stopwatch_->now();
    if (call_began_ >= usage_due_at_) [[unlikely]] {
      renew_usage(call_began_);
    }
    copy_timer = &copies_;
  }
  void end_call(std::uint8_t service, std::size_t commands) {
    if (stopwatch_ == nullptr) return;
    copy_timer = nullptr;
    const Nanos ended = stopwatch_->now();
    const Nanos elapsed = ended - call_began_;
    timeline_.on_call(call_began_, ended);
    totals_[service].commands.add(commands);
    totals_[service].nanos.add(static_cast<std::uint64_t>(elapsed));
    const Nanos spent = elapsed - std::exchange(copies_.spent, 0);
    const bool is_long =
        spent >= kReportedCallLeast && spent >= static_cast<Nanos>(commands) * kCostlyCommand;
    spent_ += is_long ? without_time_off_cpu(spent, ended) : spent;
    now_ += elapsed;
    if (now_ - turn_began_ >= kCallsPerTurnMax) costly_calls = kCostlyCallsPerTurn;
  }

  /// The factor by which each of the last heavy calls has taken longer than its cost. It is above 1
  /// on a machine that stays busy, but not after a stall.
  double slowdown() const { return std::ranges::min(slowdowns_); }

  /// Returns what was spent since the last call.
  Nanos take() { return std::exchange(spent_, 0); }
  /// The next take() includes time that was taken earlier, or by another worker.
  void add(Nanos spent) { spent_ += spent; }

 private:
  /// The worker then ends its turn, so that replies leave and the other stages of its core run.
  static constexpr Nanos kCallsPerTurnMax = 2 * kMillisecond;

  void renew_usage(Nanos now);
  Nanos without_time_off_cpu(Nanos spent, Nanos now);

  dataplane::Clock* const stopwatch_;
  ThreadUsage (*const read_usage_)();
  consensus::Timeline& timeline_;
  std::vector<ServiceTotals> totals_;  // by service
  Nanos turn_began_ = 0;
  Nanos now_ = 0;
  Nanos call_began_ = 0;
  Nanos spent_ = 0;
  CopyTimer copies_{stopwatch_};
  Nanos usage_due_at_;
  Nanos usage_read_at_ = 0;
  ThreadUsage usage_;
  Nanos long_call_ended_ = -kSecond;
  bool has_blocked_ = false;  // in that call
  std::array<double, 2> slowdowns_{1, 1};
};

}  // namespace annulus::statemachine
