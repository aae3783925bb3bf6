// What it costs to bring commands to workers, in each mode of execution: a service that does
// nothing, and all workers polled by one core, in turn. For `annulus bench execution`.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <vector>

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
