// One run of `annulus bench speculation`: a new cluster under a series of closed-loop loads.
#pragma once

#include <array>
#include <cstdint>

#include "dataplane/result.h"
#include "perf/bench/experiments/workload.h"
#include "perf/bench/report.h"

namespace annulus::bench {

constexpr std::size_t kSpeculationLoads = 4;
/// How many commands are outstanding in each load.
using SpeculationLoads = std::array<std::uint32_t, kSpeculationLoads>;

struct SpeculationFigures {
  double per_second = 0;
  LatencyFigures latency;
  /// Shares of all executions: those that preceded their decision and were confirmed by it, and
  /// writes that were undone.
  double speculated_share = 0;
  double rolled_back_share = 0;
};
using SpeculationRun = std::array<SpeculationFigures, kSpeculationLoads>;

/// Over memif, the hub delays every frame by `delay_us`. Fails if a reply is wrong or missing, or
/// if the replicas' states differ at the end. It runs in a child process; see run_forked().
annulus::Result<SpeculationRun> run_speculation(const WorkloadOptions& options,
                                                std::uint32_t delay_us,
                                                const SpeculationLoads& loads);

}  // namespace annulus::bench
