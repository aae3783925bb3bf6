// Judges the clock, the timers and the events of one entity of the journal, as the clients of all
// servers see them. Each method fails with the name of the anomaly that it has found.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "consensus/clock/majority_time.h"
#include "consensus/clock/tick_gate.h"
#include "dataplane/result.h"
#include "tests/chaos/history.h"

namespace annulus::chaos {

/// The journal emits this when it sets a timer, and when that fires.
struct TimerEvent {
  /// The result has the number 0 if the text is malformed.
  static TimerEvent parse(std::string_view bytes);
  std::string text() const;
  /// The journal lets such a timer fail at first, so it is parked, and writes pass it.
  static bool fails_at_first(std::uint64_t timer) { return timer % 16 == 15; }
  bool operator==(const TimerEvent&) const = default;

  std::uint64_t number = 0;  // It counts from 1.
  std::uint64_t timer = 0;
  std::int64_t now_ms = 0;
  std::int64_t due_ms = 0;  // It is 0 when the timer fires.
};

class TimerChecks {
 public:
  /// One tick, and the precision to which the servers agree on the time.
  static constexpr std::int64_t kLagMsMax =
      consensus::TickGate::kTickAgeMax / kMillisecond + consensus::kClockPrecisionMs;

  std::uint64_t new_timer() { return ++timer_last_; }
  /// The latest now() that any client has seen.
  std::int64_t latest_ms() const { return latest_ms_; }
  std::uint64_t fired() const { return ever_set_.size() - due_ms_.size(); }

  /// `earlier_ms` is what latest_ms() returned when the command was sent. `present_ms` is this
  /// machine's calendar time.
  Status on_now(std::int64_t now_ms, std::int64_t earlier_ms, std::int64_t present_ms);
  /// The now() from which the timer counts was `lag_ms` old when its command was sent.
  Status on_acknowledged(std::uint64_t timer, std::int64_t lag_ms);
  /// The subscriber has received `seen` events before this one.
  Status on_event(const TimerEvent& event, std::uint64_t seen, std::int64_t present_ms);
  /// Succeeds once each timer has fired, and a subscriber with `seen` events has them all.
  Status check_finished(std::uint64_t seen) const;

 private:
  Status on_set(const TimerEvent& event);
  Status on_fired(const TimerEvent& event);

  std::uint64_t timer_last_ = 0;
  std::int64_t latest_ms_ = 0;
  std::int64_t last_write_ms_ = 0;
  std::vector<TimerEvent> events_;
  std::vector<std::uint64_t> acknowledged_;
  std::set<std::uint64_t> ever_set_;
  std::map<std::uint64_t, std::int64_t> due_ms_;  // of each pending timer
};

}  // namespace annulus::chaos
