// Runs one workload of `annulus bench execution` on several replicas without a cluster, in turn:
// one with a single worker, and one with several worker cores for each execution mode.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "dataplane/result.h"
#include "perf/bench/load/load.h"
#include "perf/bench/report.h"
#include "statemachine/client.h"

namespace annulus::bench {

struct ExecutionOptions {
  std::uint32_t workers = 2;
  std::vector<std::string> modes;
  std::uint32_t batch = statemachine::ClientOptions{}.batch_commands;
  std::uint32_t rounds = 25;
  std::uint64_t commands = 200'000;  // of a round, at most
};

struct ExecutionWorkload {
  std::string label;
  ServiceKind service = ServiceKind::kKv;
  std::uint64_t keys = 0;
  std::uint32_t value_bytes = 8;
  std::uint32_t range_entries = 0;  // 0 for updates
  double speedup_wanted = 0;        // of two worker cores; 0 if there is no target
};

/// What one round took, in nanoseconds for each command.
struct ExecutionRound {
  double one_worker = 0;
  std::vector<double> by_mode;
};

struct ExecutionRounds {
  std::uint32_t commands_of_batch =
      0;  // A client's limit on bytes may allow fewer than were asked.
  std::vector<ExecutionRound> rounds;
};

/// Fails if a command fails, or if the replicas come to different states or replies.
annulus::Result<ExecutionRounds> run_execution(const ExecutionOptions& options,
                                               const ExecutionWorkload& workload);

/// Measures and reports what the engine costs by itself. `plot_path` may be empty.
Status run_scheduling(std::uint32_t rounds, const std::string& plot_path, Report& report);

}  // namespace annulus::bench
