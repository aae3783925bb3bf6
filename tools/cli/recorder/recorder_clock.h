// The calendar time of a continuous backup. It follows a majority of the acceptors' clocks, and
// runs on this machine's steady clock while they give no precise time. The recorder owns it, and
// its LogFetcher carries the questions.
#pragma once

#include <optional>
#include <utility>

#include "consensus/clock/clock_poll.h"

namespace annulus::tools {

class RecorderClock {
 public:
  /// `host` outlives it.
  explicit RecorderClock(const consensus::HostClock& host) : host_(host), poll_(host) {}

  consensus::ClockPoll& poll() { return poll_; }
  /// Call it after poll() has got its answers.
  void update();
  /// While this is false, the times are only a guess.
  bool is_known() const { return base_ms_.has_value(); }
  /// Whether the majority's clocks were set since the last call.
  bool take_step() { return std::exchange(has_stepped_, false); }

  Nanos steady_now() const { return host_.steady_us() * kMicrosecond; }
  /// The calendar time minus the steady clock.
  std::int64_t base_us() const;
  std::int64_t calendar_us(Nanos steady) const { return base_us() + steady / kMicrosecond; }
  std::int64_t now_us() const { return calendar_us(steady_now()); }

 private:
  const consensus::HostClock& host_;
  consensus::ClockPoll poll_;
  std::optional<std::int64_t> base_ms_;
  bool has_stepped_ = false;
};

}  // namespace annulus::tools
