// Notices that a disk completes none of its transfers. A watched disk owns it, and its polling core
// updates it. Only time in which that core keeps polling counts, so a suspended process or a slow
// command on the same core is not taken for a hung disk.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>

#include "dataplane/clock.h"

namespace annulus::recovery {

class TransferStall {
 public:
  static constexpr Nanos kReportAfter = 5 * kSecond;

  void on_started() { ++unfinished_; }
  bool is_waiting() const { return unfinished_ != 0; }
  void on_progress(std::uint32_t completed) {
    unfinished_ -= completed;
    polled_at_ = kNever;
    waited_.store(0, std::memory_order_relaxed);
  }
  /// A poll has found that no transfer is done.
  void on_idle_poll(Nanos now) {
    if (now > polled_at_) {
      waited_.fetch_add(std::min(now - polled_at_, kPollGapMax), std::memory_order_relaxed);
    }
    polled_at_ = now;
  }

  /// For how long no transfer has completed, or 0 below kReportAfter. Any thread may ask.
  std::uint64_t seconds() const {
    const Nanos waited = waited_.load(std::memory_order_relaxed);
    return waited < kReportAfter ? 0 : static_cast<std::uint64_t>(waited / kSecond);
  }

 private:
  static constexpr Nanos kPollGapMax = kSecond;

  std::uint32_t unfinished_ = 0;
  Nanos polled_at_ = kNever;
  /// The polling core changes it, and seconds() loads it. It publishes nothing.
  std::atomic<Nanos> waited_{0};
};

}  // namespace annulus::recovery
