// What the engine itself costs in each execution mode, from the sequencer to the replies. The
// service does nothing, and one core polls all workers in turn. It is a part of `annulus bench
// execution`.
#pragma once

#include <array>
#include <cstdint>
#include <string>

#include "dataplane/result.h"
#include "perf/bench/report.h"

namespace annulus::bench {

struct SchedulingOptions {
  std::uint32_t rounds = 25;
  std::string plot;  // the picture's name; empty: none
};

/// How many of a hundred commands are for the same key.
constexpr std::array<std::uint32_t, 5> kConflictPercents = {0, 1, 5, 25, 100};

Status run_scheduling(const SchedulingOptions& options, Report& report);

}  // namespace annulus::bench
