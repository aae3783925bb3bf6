// Draws the latency of a load's steps against their rate. It needs no gnuplot, which a server
// seldom has.
#pragma once

#include <string>
#include <vector>

#include "perf/bench/live/load_target.h"

namespace annulus::bench {

/// Returns an SVG element with the median, p99 and p99.9 on logarithmic axes. A step that fell
/// behind has hollow marks, and no line leads to it. There must be at least one step.
std::string latency_curve(std::vector<LoadStep> steps);

}  // namespace annulus::bench
