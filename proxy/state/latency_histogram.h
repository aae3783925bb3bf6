// The distribution of the times that one command has taken, for INFO latencystats and LATENCY
// HISTOGRAM. Each doubling of the time has 16 buckets, and none is narrower than a microsecond.
// Every command updates one, so it is kept smaller and cheaper than a dataplane::Histogram, which
// has five times as many buckets, tracks its maximum, and can be read by other threads.
#pragma once

#include <algorithm>
#include <array>
#include <bit>
#include <cstdint>

#include "dataplane/clock.h"

namespace annulus::proxy {

class LatencyHistogram {
 public:
  /// The leading bits of a floating-point number are the bucket, so this needs no branch.
  void add(Nanos time) {
    const auto bits = std::bit_cast<std::uint64_t>(static_cast<double>(time + kLinearRange));
    ++counts_[std::min((bits >> kIgnoredBits) - kFirstBucket, kBuckets - 1)];
  }
  void operator+=(const LatencyHistogram& other);

  /// Returns the lower end of the bucket that holds a percentile. There must be a time.
  Nanos percentile(double percent) const;
  /// Counts the times in the buckets that begin at or below `time`.
  std::uint64_t count_up_to(Nanos time) const;
  std::uint64_t count() const { return count_up_to(kNever); }

 private:
  static constexpr Nanos kLinearRange = 16'384;
  static constexpr unsigned kIgnoredBits = 52 - 4;  // of the mantissa
  static constexpr std::uint64_t kFirstBucket =
      std::bit_cast<std::uint64_t>(double{kLinearRange}) >> kIgnoredBits;
  static constexpr std::uint64_t kBuckets = 384;  // They reach beyond four minutes.

  static Nanos start_of(std::uint64_t bucket);

  std::array<std::uint64_t, kBuckets> counts_{};
};

}  // namespace annulus::proxy
