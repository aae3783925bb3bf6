// How much estimated work of costly commands a client may have under way. The window follows the
// backlog that replicas report, so that it stays near a target however many clients there are. A
// client that is down to one command also pauses between its commands. Pure.
#pragma once

#include <algorithm>

#include "dataplane/clock.h"
#include "dataplane/result.h"

namespace annulus::statemachine {

class WorkWindow {
 public:
  /// The backlog at which commands of this cost keep all workers busy. Others wait for as long.
  static Nanos target_for(Nanos cost) { return std::clamp(3 * cost, kTargetLeast, kTargetMax); }

  bool admits(Nanos cost, Nanos now) {
    const bool fits = in_flight_ == 0 ? now >= resumes_at_ : in_flight_ + cost <= window_;
    if (!fits) on_full(cost, now);
    return fits;
  }
  void charge(Nanos cost) { in_flight_ += cost; }
  void release(Nanos cost) {
    DCHECK(in_flight_ >= cost);
    in_flight_ -= cost;
  }
  /// A command of this cost has waited for `backlog` at its replica. That leaves out stalls, so it
  /// does not tell when the command was sent.
  void on_report(Nanos cost, Nanos backlog, Nanos sent_at, Nanos now);

  Nanos in_flight() const { return in_flight_; }
  /// Whether a command has lately been held back, or has met more than the target.
  bool is_strained(Nanos now) const { return now < strained_until_; }
  Nanos expected_delay() const { return in_flight_ + backlog_; }
  Nanos deadline(Nanos now) const { return resumes_at_ > now ? resumes_at_ : kNever; }

 private:
  static constexpr Nanos kTargetLeast = 20 * kMillisecond;
  static constexpr Nanos kTargetMax = 200 * kMillisecond;
  /// Hundreds of clients may start at once, and a window that is too small doubles in a round.
  static constexpr Nanos kFirstWindow = 4 * kMillisecond;

  void on_full(Nanos cost, Nanos now);
  void note_strain(Nanos cost, Nanos now);
  void adjust_window(Nanos cost, Nanos now);
  void adjust_pause(Nanos cost, Nanos backlog, Nanos now);

  Nanos window_ = kFirstWindow;  // It is 0 while the client pauses.
  Nanos in_flight_ = 0;
  Nanos backlog_ = 0;  // as it was reported last
  Nanos pause_ = 0;
  Nanos paused_at_ = 0;
  Nanos resumes_at_ = 0;
  Nanos strained_until_ = 0;
  // The window changes once in a round, which lasts until the last change can show.
  Nanos round_began_at_ = 0;
  Nanos round_ends_at_ = 0;  // at the earliest
  Nanos round_backlog_ = 0;  // the longest
  Nanos round_cost_ = 0;     // the highest, which decides the target
  bool was_full_ = false;
};

}  // namespace annulus::statemachine
