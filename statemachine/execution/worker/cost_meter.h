// Measures how long one worker spends in the calls of services, so that clients can be told what
// their commands cost. No result depends on it. The worker's core owns it.
#pragma once

#include <utility>

#include "dataplane/clock.h"
#include "statemachine/execution/worker/costly_calls.h"

namespace annulus::statemachine {

class CostMeter {
 public:
  /// Nothing is measured if `stopwatch` is null. It outlives the meter.
  explicit CostMeter(dataplane::Clock* stopwatch) : stopwatch_(stopwatch) {}

  void begin_turn(Nanos now) { now_ = turn_began_ = now; }
  /// The time of the turn, plus that of the calls in it.
  Nanos now() const { return now_; }

  void begin_call() {
    if (stopwatch_ != nullptr) call_began_ = stopwatch_->now();
  }
  void end_call() {
    if (stopwatch_ == nullptr) return;
    const Nanos spent = stopwatch_->now() - call_began_;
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
  Nanos turn_began_ = 0;
  Nanos now_ = 0;
  Nanos call_began_ = 0;
  Nanos spent_ = 0;
};

}  // namespace annulus::statemachine
