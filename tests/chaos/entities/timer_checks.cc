#include "tests/chaos/entities/timer_checks.h"

#include <algorithm>
#include <sstream>

#include "tests/chaos/feature_checks.h"

namespace annulus::chaos {
namespace {

Error timer_anomaly(const std::string& kind, std::uint64_t timer, const std::string& what) {
  return Error{kind + ": timer " + std::to_string(timer) + " " + what};
}

}  // namespace

TimerEvent TimerEvent::parse(std::string_view bytes) {
  TimerEvent event;
  std::istringstream words{std::string(bytes)};
  words >> event.number >> event.timer >> event.now_ms >> event.due_ms;
  return event.text() == bytes ? event : TimerEvent{};
}

std::string TimerEvent::text() const {
  std::ostringstream words;
  words << number << ' ' << timer << ' ' << now_ms << ' ' << due_ms;
  return words.str();
}

Status TimerChecks::on_now(std::int64_t now_ms, std::int64_t earlier_ms, std::int64_t present_ms) {
  latest_ms_ = std::max(latest_ms_, now_ms);
  if (now_ms < earlier_ms) {
    return Error{"now-goes-back: now() has lost " + std::to_string(earlier_ms - now_ms) + " ms"};
  }
  if (now_ms - present_ms <= FeatureChecks::kAheadMax / kMillisecond) return {};
  return Error{"now-ahead: now() is " + std::to_string(now_ms - present_ms) + " ms in the future"};
}

Status TimerChecks::on_acknowledged(std::uint64_t timer, std::int64_t lag_ms) {
  acknowledged_.push_back(timer);
  if (lag_ms <= kLagMsMax) return {};
  return timer_anomaly("timer-early", timer,
                       "counts from a now() that is " + std::to_string(lag_ms) + " ms old");
}

Status TimerChecks::on_event(const TimerEvent& event, std::uint64_t seen, std::int64_t present_ms) {
  CHECK(seen <= events_.size());
  if (event.number != seen + 1) {
    return Error{"events-out-of-order: event " + std::to_string(event.number) + " follows event " +
                 std::to_string(seen)};
  }
  if (seen < events_.size()) {
    if (event == events_[seen]) return {};
    return Error{"events-differ: '" + event.text() + "' was '" + events_[seen].text() +
                 "' for another subscriber"};
  }
  const std::int64_t earlier_ms = events_.empty() ? 0 : events_.back().now_ms;
  events_.push_back(event);
  if (Status right = on_now(event.now_ms, earlier_ms, present_ms); !right) return right;
  return event.due_ms != 0 ? on_set(event) : on_fired(event);
}

Status TimerChecks::on_set(const TimerEvent& event) {
  if (!ever_set_.insert(event.timer).second) {
    return timer_anomaly("executed-twice", event.timer, "was set twice by one command");
  }
  due_ms_[event.timer] = event.due_ms;
  last_write_ms_ = event.now_ms;
  return {};
}

Status TimerChecks::on_fired(const TimerEvent& event) {
  const auto pending = due_ms_.extract(event.timer);
  if (pending.empty()) {
    return timer_anomaly("timer-repeated", event.timer, "fired although it was not pending");
  }
  const std::int64_t early_ms = pending.mapped() - event.now_ms;
  if (early_ms > 0) {
    return timer_anomaly("timer-early", event.timer,
                         "fired " + std::to_string(early_ms) + " ms before its time");
  }
  // A correction of the clock moves now() but no timer, so only the firing shows when one was due.
  if (event.now_ms != last_write_ms_ || TimerEvent::fails_at_first(event.timer)) return {};
  return timer_anomaly("timer-passed", event.timer, "fired after a write of the same tick");
}

Status TimerChecks::check_finished(std::uint64_t seen) const {
  for (const std::uint64_t timer : acknowledged_) {
    if (ever_set_.contains(timer)) continue;
    return timer_anomaly("timer-lost", timer, "was acknowledged, but has no event");
  }
  if (!due_ms_.empty()) return timer_anomaly("timer-lost", due_ms_.begin()->first, "has not fired");
  if (seen == events_.size()) return {};
  return Error{"events-missing: no event follows event " + std::to_string(seen)};
}

}  // namespace annulus::chaos
