// Spreads the writes of a cut over time. In one burst they would queue in front of the acceptor's
// log, which is usually on the same disk, and every client would wait for them.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

#include "dataplane/clock.h"

namespace annulus::recovery {

class WritePace {
 public:
  /// The store writes about 1.5 times what is ordered, so it is done before the next cut. At a
  /// higher rate it would fill the queue of a disk that the log alone keeps a quarter busy.
  static constexpr std::uint64_t kRatePercent = 250;

  /// With a minimum rate of 0, writes never wait.
  explicit WritePace(std::uint64_t bytes_per_ms_least) : bytes_per_ms_least_(bytes_per_ms_least) {}

  /// Takes how much was ordered up to the newest cut, in all. The rate follows each change.
  void on_cut(std::uint64_t order_bytes, Nanos now) {
    if (order_bytes == order_bytes_) return;
    const std::uint64_t added = order_bytes - std::min(order_bytes, order_bytes_);
    const Nanos interval = std::max(now - std::exchange(cut_at_, now), kMillisecond);
    order_bytes_ = order_bytes;
    bytes_per_ms_ =
        added * kRatePercent / 100 / static_cast<std::uint64_t>(interval / kMillisecond);
  }
  void on_written(std::uint64_t bytes, Nanos now) {
    if (bytes == 0 || bytes_per_ms_least_ == 0) return;
    const std::uint64_t rate = std::max(bytes_per_ms_, bytes_per_ms_least_);
    next_write_at_ = now + static_cast<Nanos>(bytes * kMillisecond / rate);
  }
  Nanos next_write_at() const { return next_write_at_; }

 private:
  const std::uint64_t bytes_per_ms_least_;
  std::uint64_t bytes_per_ms_ = 0;
  std::uint64_t order_bytes_ = 0;
  Nanos cut_at_ = 0;
  Nanos next_write_at_ = 0;
};

}  // namespace annulus::recovery
