#include "perf/bench/confidence.h"

#include <algorithm>
#include <cmath>

namespace annulus::bench {

Interval median_interval(std::vector<double> values) {
  constexpr double kChanceOfEachTail = 0.025;
  std::sort(values.begin(), values.end());
  const std::size_t count = values.size();
  // The number of values below the median is binomial. Logarithms keep small chances exact.
  double log_chance = static_cast<double>(count) * std::log(0.5);
  double tail = std::exp(log_chance);
  std::size_t left_out = 0;
  for (; 2 * (left_out + 1) < count; ++left_out) {
    const auto below = static_cast<double>(left_out + 1);
    log_chance += std::log(static_cast<double>(count - left_out) / below);
    tail += std::exp(log_chance);
    if (tail > kChanceOfEachTail) break;
  }
  return {values[left_out], values[count - 1 - left_out]};
}

}  // namespace annulus::bench
