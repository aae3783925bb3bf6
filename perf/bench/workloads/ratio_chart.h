// Draws the throughput of one system relative to another as an SVG bar chart, for
// `annulus bench cluster --svg`.
#pragma once

#include <array>
#include <string>
#include <vector>

#include "perf/bench/report.h"

namespace annulus::bench {

/// It must have at least one row, and all figures must be positive.
struct RatioChart {
  struct Row {
    std::string label;
    Spread ratio;
    std::array<double, 2> per_second;
  };
  std::array<std::string, 2> systems;  // The first word of each name heads its column.
  std::array<std::string, 2> notes;    // These lines follow the title.
  std::vector<Row> rows;
};

double geometric_mean(const RatioChart& chart);
std::string to_svg(const RatioChart& chart);

}  // namespace annulus::bench
