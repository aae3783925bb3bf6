// Confidence intervals for figures that were measured in several rounds.
#pragma once

#include <cstddef>
#include <vector>

namespace annulus::bench {

/// With fewer values, even their whole range holds the median with less than 95 % confidence.
constexpr std::size_t kConfidentRoundsMin = 6;

struct Interval {
  double low = 0;
  double high = 0;
};

/// An interval that holds the true median with a confidence of at least 95 %. It follows from the
/// ranks alone (the sign test), so a round in which the machine stalled does not distort it. For
/// fewer than kConfidentRoundsMin values it is their range. There must be at least one value.
Interval median_interval(std::vector<double> values);

}  // namespace annulus::bench
