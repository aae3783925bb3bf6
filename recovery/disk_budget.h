// Limits what a recovery reads and writes in the background, so that it yields the disk to the
// acceptors' logs in the same process. The rate halves while flushes of a log are much slower than
// usual, down to a floor, and otherwise grows again. Any thread may use it.
#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>

#include "dataplane/clock.h"

namespace annulus::recovery {

class DiskBudget {
 public:
  /// At the floor, 100 GB take 26 minutes. No disk reaches the ceiling.
  static constexpr std::uint64_t kBytesPerMsMin = 64'000;
  static constexpr std::uint64_t kBytesPerMsMax = 256 * kBytesPerMsMin;
  static constexpr Nanos kPeriod = 20 * kMillisecond;

  /// Tells a slow flush of one log from a usual one. The log's core owns it.
  class FlushWatch {
   public:
    /// Without a budget it does nothing.
    explicit FlushWatch(DiskBudget* budget) : budget_(budget) {}
    void on_flush(Nanos duration, Nanos now);

   private:
    DiskBudget* const budget_;
    Nanos usual_ = kNever;
  };

  /// The one that all nodes on real disks share.
  static DiskBudget& of_process();

  /// Background transfers may begin from this time on.
  Nanos ready_at() const { return ready_at_.load(std::memory_order_relaxed); }
  void spend(std::uint64_t bytes, Nanos now);

 private:
  // Neither atomic publishes other data.
  std::atomic<Nanos> slow_flush_at_{-kPeriod};
  std::atomic<Nanos> ready_at_{0};
  std::mutex mutex_;
  std::uint64_t bytes_per_ms_ = kBytesPerMsMax;
  Nanos adjusted_at_ = -kPeriod;
};

}  // namespace annulus::recovery
