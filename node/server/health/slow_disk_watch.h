// Tells from the times of a log's writes whether its disk is slow. LogWatch owns it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

#include "dataplane/counters.h"

namespace annulus::tools {

class SlowDiskWatch {
 public:
  static constexpr std::uint64_t kSlow = 100 * kMillisecond;

  /// Takes the nanoseconds of all writes since the start, about once a second. A period without
  /// writes changes nothing.
  void note(dataplane::Histogram::Snapshot writes) {
    if (writes.count == seen_.count) return;
    const std::uint64_t median = (seen_.count == 0 ? writes : writes.since(seen_)).at(0.5);
    seen_ = std::move(writes);
    // A single pause delays the writes of only one period.
    lasting_ns_ = std::min(median, std::exchange(last_median_ns_, median));
  }

  /// How long writes take, or 0 if the disk is not slow.
  std::uint64_t slow_write_ms() const {
    return lasting_ns_ < kSlow ? 0 : lasting_ns_ / kMillisecond;
  }

 private:
  dataplane::Histogram::Snapshot seen_;
  std::uint64_t last_median_ns_ = 0;
  std::uint64_t lasting_ns_ = 0;
};

}  // namespace annulus::tools
