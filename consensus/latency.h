// What "late" means to the roles: their slow retries, and the estimates of their failure detectors.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

#include "consensus/types.h"
#include "dataplane/clock.h"

namespace annulus::consensus {

/// Longer than a host makes a process wait: it was stopped, or its whole machine was. Everybody may
/// have been, and then nobody is late.
constexpr Nanos kStandstill = 100 * kMillisecond;

/// Whether whoever wanted to run by `deadline` stood still instead, until `now`.
inline bool stood_still(Nanos deadline, Nanos now) { return now - deadline > kStandstill; }

/// The earliest time at which a role or one of its parts wants the role's tick() to be called.
class Alarm {
 public:
  void schedule(Nanos at) { deadline_ = std::min(deadline_, at); }
  Nanos deadline() const { return deadline_; }
  /// Returns whether the deadline has come, and clears it if so.
  bool take(Nanos now) {
    if (now < deadline_) return false;
    deadline_ = kNever;
    return true;
  }

 private:
  Nanos deadline_ = kNever;
};

/// Follows the 99th percentile: a sample above raises the estimate by 1/8 of the excess, at least
/// 1/16 of itself; one below lowers it by 1/1024 of itself. In balance about one sample in a
/// hundred is above. Between `floor` and `ceiling`.
class QuantileEstimate {
 public:
  QuantileEstimate(Nanos first, Nanos floor, Nanos ceiling)
      : estimate_(first), floor_(floor), ceiling_(ceiling) {}

  /// Of something that no timeout ended, though the estimate sets these: what took far longer says
  /// that no timer ran, not that the network is slow.
  void record(Nanos sample) {
    if (stood_still(estimate_, sample)) return;
    if (sample > estimate_) {
      estimate_ += std::max((sample - estimate_) / 8, estimate_ / 16);
    } else {
      estimate_ -= estimate_ / 1024;
    }
    estimate_ = std::clamp(estimate_, floor_, ceiling_);
    if (late_ > 0) --late_;
  }
  /// The delay contains a timeout that this estimate set, so it says nothing about the network, and
  /// recording it would let a little loss raise the estimate without end. But when more than one in
  /// nine is late, the estimate itself is taken to be too low, and doubles.
  void record_late() {
    if ((late_ += 8) < 256) return;
    late_ = 0;
    estimate_ = std::min(2 * estimate_, ceiling_);
  }
  void lower_to(Nanos estimate) { estimate_ = std::clamp(estimate, floor_, estimate_); }
  Nanos p99() const { return estimate_; }

 private:
  Nanos estimate_;
  Nanos floor_;
  Nanos ceiling_;
  std::uint32_t late_ = 0;
};

/// How long a role leaves a missing frame to the link before it asks for it. Links repair within a
/// few round trips, so this matters only where one gave up, or where the transport has none.
constexpr Nanos kRetryAfter = 5 * kMillisecond;
/// How long a role waits for the answer to such a request. It doubles twice for further attempts.
constexpr Nanos retry_again_after(std::uint32_t attempts) {
  return 4 * kRetryAfter << std::min(attempts, 2U);
}

/// Tells which instances have been known to exist for kRetryAfter, or at most twice as long. What a
/// role still lacks of those, no link is going to deliver.
class Overdue {
 public:
  /// Every instance below `known` has been proposed.
  void tick(Instance known, Nanos now) {
    if (now < next_tick_) return;
    below_ = std::max(below_, std::exchange(known_, known));
    next_tick_ = now + kRetryAfter;
  }
  /// What is missing below `instance` is known not to be coming.
  void raise(Instance instance) { below_ = std::max(below_, instance); }

  Instance below() const { return below_; }
  Nanos next_tick() const { return next_tick_; }

 private:
  Instance below_ = kFirstInstance;
  Instance known_ = kFirstInstance;
  Nanos next_tick_ = 0;
};

/// The worst of the delays seen lately: one counts for less and less, by a factor e in kFade.
class WorstDelay {
 public:
  /// Delays longer than `most` count as that.
  WorstDelay(Nanos first, Nanos most) : worst_(first), most_(most) {}

  void note(Nanos delay, Nanos now) {
    fade(now);
    worst_ = std::clamp(delay, worst_, most_);
  }
  void fade(Nanos now) {
    const Nanos passed = now - faded_;
    if (passed < kFadeStep) return;
    faded_ = now;
    worst_ -= worst_ * std::min(passed, kFade) / kFade;
  }
  Nanos get() const { return worst_; }

 private:
  static constexpr Nanos kFade = 2 * kSecond;
  static constexpr Nanos kFadeStep = 10 * kMillisecond;
  Nanos worst_;
  Nanos most_;
  Nanos faded_ = 0;
};

/// A clock that stands still while its owner does not run, so that nobody is blamed for what could
/// not be heard. Hosts make processes wait, and cores pause, for milliseconds. What tells is a
/// timer that fires late. What arrived meanwhile may be read before that: from the `deadline` of a
/// timer that is late to fire on, time does not pass either.
class Attention {
 public:
  /// `deadline` is when the owner wanted to run at the latest; from now on it has another one. True
  /// if it ran much later.
  bool on_timer(Nanos deadline, Nanos now) {
    if (!late(deadline, now)) return false;
    absent_ += now - deadline;
    return true;
  }
  Nanos awake(Nanos now, Nanos deadline) const {
    return (late(deadline, now) ? deadline : now) - absent_;
  }
  /// For an owner that has called on_timer() for all deadlines up to `now`.
  Nanos awake(Nanos now) const { return awake(now, now); }

 private:
  static bool late(Nanos deadline, Nanos now) { return now - deadline > kMillisecond; }

  Nanos absent_ = 0;  // in all
};

}  // namespace annulus::consensus
