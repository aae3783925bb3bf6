#include "proxy/state/latency_histogram.h"

#include <cmath>

namespace annulus::proxy {

Nanos LatencyHistogram::start_of(std::uint64_t bucket) {
  return static_cast<Nanos>(std::bit_cast<double>((bucket + kFirstBucket) << kIgnoredBits)) -
         kLinearRange;
}

void LatencyHistogram::operator+=(const LatencyHistogram& other) {
  for (std::uint64_t i = 0; i < kBuckets; ++i) counts_[i] += other.counts_[i];
}

Nanos LatencyHistogram::percentile(double percent) const {
  const auto rank =
      static_cast<std::uint64_t>(std::ceil(static_cast<double>(count()) * percent / 100));
  std::uint64_t bucket = 0;
  std::uint64_t seen = counts_[0];
  while (seen < rank && bucket + 1 < kBuckets) seen += counts_[++bucket];
  return start_of(bucket);
}

std::uint64_t LatencyHistogram::count_up_to(Nanos time) const {
  std::uint64_t sum = 0;
  for (std::uint64_t i = 0; i < kBuckets && start_of(i) <= time; ++i) sum += counts_[i];
  return sum;
}

}  // namespace annulus::proxy
