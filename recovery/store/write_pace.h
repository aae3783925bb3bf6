// Spreads the writes of a cut over time. In one burst they would queue in front of the acceptor's
// log, which is usually on the same disk, and every client would wait for them.
#pragma once

#include <algorithm>
#include <cstdint>

#include "dataplane/clock.h"

namespace annulus::recovery {

class WritePace {
 public:
  /// The store writes about 1.5 times what is ordered, so it is done before the next cut. At a
  /// higher rate it would fill the queue of a disk that the log alone keeps a quarter busy.
  static constexpr std::uint64_t kRatePercent = 250;

  /// With a minimum rate of 0, writes never wait.
  explicit WritePace(std::uint64_t bytes_per_ms_least) : bytes_per_ms_least_(bytes_per_ms_least) {}

  /// Takes how much has been ordered in all. The rate rises with the order at once. It falls
  /// slowly, so that a pause of the load does not hold up what that load has left to write.
  void on_order(std::uint64_t order_bytes, Nanos now) {
    if (now - measured_at_ < kPeriod) return;
    const std::uint64_t added = order_bytes - std::min(order_bytes, order_bytes_);
    const auto ms = static_cast<std::uint64_t>((now - measured_at_) / kMillisecond);
    bytes_per_ms_ = std::max(added * kRatePercent / 100 / ms, bytes_per_ms_ - bytes_per_ms_ / 16);
    order_bytes_ = order_bytes;
    measured_at_ = now;
  }
  void on_written(std::uint64_t bytes, Nanos now) {
    if (bytes == 0 || bytes_per_ms_least_ == 0) return;
    const std::uint64_t rate = std::max(bytes_per_ms_, bytes_per_ms_least_);
    next_write_at_ = now + static_cast<Nanos>(bytes * kMillisecond / rate);
  }
  Nanos next_write_at() const { return next_write_at_; }

 private:
  static constexpr Nanos kPeriod = 100 * kMillisecond;

  const std::uint64_t bytes_per_ms_least_;
  std::uint64_t bytes_per_ms_ = 0;
  std::uint64_t order_bytes_ = 0;
  Nanos measured_at_ = 0;
  Nanos next_write_at_ = 0;
};

}  // namespace annulus::recovery
