// What the experiments that use the emulation print and record of its points.
#pragma once

#include "perf/bench/emulation/emulation.h"

namespace annulus::bench {

/// The commands a second, over the rounds of the point.
Spread rate_of(const EmulationOptions& options, const EmulatedFigures& figures);
/// The p99.9 of each round. Its median is not moved by a stall of this machine, which hits one
/// round.
Spread p999_of(const EmulationOptions& options, const EmulatedFigures& figures);
Result emulated_result(const EmulationOptions& options, const EmulatedFigures& figures);
/// Prints the line that labels the following figures as emulated.
void print_conditions(const EmulationOptions& options);

}  // namespace annulus::bench
