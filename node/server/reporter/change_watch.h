// Remembers when a figure last changed.
#pragma once

#include <chrono>
#include <cstdint>

#include "dataplane/result.h"

namespace annulus::tools {

class ChangeWatch {
 public:
  using Clock = std::chrono::steady_clock;

  /// Returns whether the value differs from the previous one, which is 0 at first.
  bool note(std::uint64_t value, Clock::time_point now) {
    CHECK(now >= changed_at_);
    if (value == value_) return false;
    value_ = value;
    changed_at_ = now;
    return true;
  }

  bool has_changed_within(Clock::duration time, Clock::time_point now) const {
    return now - changed_at_ < time;
  }
  /// Whether the figure has had the same value, other than 0, for at least that long.
  bool has_been_set_for(Clock::duration time, Clock::time_point now) const {
    return value_ != 0 && !has_changed_within(time, now);
  }

 private:
  std::uint64_t value_ = 0;
  Clock::time_point changed_at_;
};

}  // namespace annulus::tools
