// Measures how long one worker spends in the calls of services, so that clients can be told what
// their commands cost, and operators what each service takes. No result depends on it. The worker's
// core owns it.
#pragma once

#include <cstdint>
#include <utility>
#include <vector>

#include "consensus/learner/timeline.h"
#include "dataplane/clock.h"
#include "statemachine/execution/worker/costly_calls.h"

namespace annulus::statemachine {

class CostMeter {
 public:
  /// What one service has executed. Any thread may read it.
  struct alignas(64) ServiceTotals {
    dataplane::Counter commands;
    dataplane::Counter nanos;
  };

  /// Nothing is measured if `stopwatch` is null. It and `timeline` outlive the meter.
  CostMeter(dataplane::Clock* stopwatch, consensus::Timeline& timeline, std::size_t services)
      : stopwatch_(stopwatch), timeline_(timeline), totals_(services) {}

  const ServiceTotals& totals(std::size_t service) const { return totals_[service]; }

  void begin_turn(Nanos now) {
    now_ = turn_began_ = now;
    timeline_.on_turn(now);
  }
  /// The time of the turn, plus that of the calls in it.
  Nanos now() const { return now_; }

  void begin_call() {
    if (stopwatch_ != nullptr) call_began_ = stopwatch_->now();
  }
  void end_call(std::uint8_t service, std::size_t commands) {
    if (stopwatch_ == nullptr) return;
    const Nanos spent = stopwatch_->now() - call_began_;
    timeline_.on_call(call_began_, call_began_ + spent);
    totals_[service].commands.add(commands);
    totals_[service].nanos.add(static_cast<std::uint64_t>(spent));
    spent_ += spent;
    now_ += spent;
    if (now_ - turn_began_ >= kCallsPerTurnMax) costly_calls = kCostlyCallsPerTurn;
  }

  /// Returns what was spent since the last call.
  Nanos take() { return std::exchange(spent_, 0); }
  /// The next take() includes time that was taken earlier, or by another worker.
  void add(Nanos spent) { spent_ += spent; }

 private:
  /// The worker then ends its turn, so that replies leave and the other stages of its core run.
  static constexpr Nanos kCallsPerTurnMax = 2 * kMillisecond;

  dataplane::Clock* const stopwatch_;
  consensus::Timeline& timeline_;
  std::vector<ServiceTotals> totals_;  // by service
  Nanos turn_began_ = 0;
  Nanos now_ = 0;
  Nanos call_began_ = 0;
  Nanos spent_ = 0;
};

}  // namespace annulus::statemachine
