#include "recovery/disk_budget.h"

#include <algorithm>

namespace annulus::recovery {

/// The usual time follows a quicker flush at once, and slower ones over some hundred flushes. So a
/// disk that is always slow does not hold the budget down.
void DiskBudget::FlushWatch::on_flush(Nanos duration, Nanos now) {
  constexpr Nanos kFlushesToFollow = 256;
  if (budget_ == nullptr) return;
  usual_ = duration <= usual_ ? duration : usual_ + (duration - usual_) / kFlushesToFollow;
  // The margin is for the host's scheduler. On a fast disk, a millisecond would be the whole tail.
  const Nanos margin = std::clamp(4 * usual_, 250 * kMicrosecond, kMillisecond);
  if (duration > 4 * usual_ + margin) {
    budget_->slow_flush_at_.store(now, std::memory_order_relaxed);
  }
}

DiskBudget& DiskBudget::of_process() {
  static DiskBudget budget;
  return budget;
}

void DiskBudget::spend(std::uint64_t bytes, Nanos now) {
  // A caller that sleeps between its turns may use the time that has passed meanwhile.
  constexpr Nanos kSavedMax = 2 * kMillisecond;
  if (bytes == 0) return;
  const std::scoped_lock lock(mutex_);
  if (now - adjusted_at_ >= kPeriod) {
    const bool is_log_slow = now - slow_flush_at_.load(std::memory_order_relaxed) < kPeriod;
    bytes_per_ms_ = std::clamp(is_log_slow ? bytes_per_ms_ / 2 : bytes_per_ms_ + bytes_per_ms_ / 4,
                               kBytesPerMsMin, kBytesPerMsMax);
    adjusted_at_ = now;
  }
  const auto cost = static_cast<Nanos>(bytes * kMillisecond / bytes_per_ms_);
  ready_at_.store(std::max(ready_at(), now - kSavedMax) + cost, std::memory_order_relaxed);
}

}  // namespace annulus::recovery
