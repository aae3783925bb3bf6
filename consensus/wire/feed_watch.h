// Decides whether a replica relies on its feed (group_feed.h), or receives from the group itself.
// A replica that relied on a late acceptor would be late too, and the order may wait for it.
// Pure.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

#include "consensus/wire/group_feed.h"

namespace annulus::consensus {

class FeedWatch {
 public:
  /// The coordinator announces when it will be heard again. The feed may take twice as long, and
  /// this much more.
  static constexpr Nanos kSlack = 10 * kMillisecond;

  /// The replica receives for itself for this long after its acceptor has fallen behind.
  static constexpr Nanos kLongPause = kSecond;
  /// It does so for this long after the feed was overdue, because the next frames are stale, and
  /// after each value that it has pulled while it was catching up.
  static constexpr Nanos kShortPause = 20 * kMillisecond;

  void on_frame(const Received& in, Nanos now) {
    const Nanos announced = in.type == MessageType::kDecision
                                ? message<Decision>(in.frame).within_us * kMicrosecond
                                : kBusySilence;
    if (announced == 0) return;  // It is another acceptor's answer to a pull.
    last_frame_at_ = now;
    overdue_at_ = now + 2 * announced + kSlack;
  }

  /// `values_repaired` counts the values that the replica has had to pull.
  void update(bool is_lagging, std::uint64_t values_repaired, Nanos now) {
    const bool has_pulled = std::exchange(values_repaired_, values_repaired) != values_repaired;
    if (is_lagging || (is_fed_ && has_pulled)) {
      paused_until_ = now + kLongPause;
    } else if (has_pulled || (is_fed_ && now >= overdue_at_)) {
      paused_until_ = std::max(paused_until_, now + kShortPause);
    }
    is_fed_ = now < overdue_at_ && now >= paused_until_;
  }

  bool is_fed() const { return is_fed_; }

  /// A feed wakes nobody, so the replica polls it, and less often the longer it is empty.
  Nanos deadline(Nanos now) const {
    return is_fed_ ? now + std::clamp(now - last_frame_at_, 50 * kMicrosecond, kMillisecond)
                   : kNever;
  }

 private:
  bool is_fed_ = false;
  Nanos last_frame_at_ = 0;
  Nanos overdue_at_ = 0;
  Nanos paused_until_ = 0;
  std::uint64_t values_repaired_ = 0;
};

}  // namespace annulus::consensus
