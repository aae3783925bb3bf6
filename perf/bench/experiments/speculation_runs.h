// One run of a cluster for `annulus bench speculation`, real or emulated. It times batches of four
// sizes, one at a time, and measures the throughput under full load.
#pragma once

#include <array>
#include <cstdint>

#include "perf/bench/emulation/emulation.h"
#include "perf/bench/experiments/workload.h"

namespace annulus::bench {

struct SpeculatedCommands {
  const char* name;
  const char* label;
  ServiceKind service;
  Mix mix;
  TimedBatches batches;       // The larger a batch is, the longer its execution takes.
  std::uint32_t full_load;    // outstanding commands
  const char* emulated_load;  // in kEmulatedLoads, or null
  const char* script_command = nullptr;
};

/// It is trivially copyable, because a child process returns it.
struct SpeculationRun {
  std::array<TrialCycles, std::tuple_size_v<TimedBatches>> cycles{};
  double full_load_per_second = 0;
};

/// Over memif, the hub delays every frame by `delay_us`.
annulus::Result<SpeculationRun> run_real_speculation(WorkloadOptions workload,
                                                     const SpeculatedCommands& commands,
                                                     std::uint32_t delay_us);
/// It takes the keys, the seconds and whether to speculate from `workload`.
annulus::Result<SpeculationRun> run_emulated_speculation(const WorkloadOptions& workload,
                                                         const SpeculatedCommands& commands,
                                                         EmulationOptions point);

}  // namespace annulus::bench
