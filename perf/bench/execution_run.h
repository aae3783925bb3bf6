// Runs one workload on two replicas without a cluster, one with a single worker and one with
// several, in turn: what `annulus bench execution` measures.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "dataplane/result.h"
#include "perf/bench/load.h"

namespace annulus::bench {

struct ExecutionOptions {
  std::uint32_t workers = 2;
  std::string execution = "ranges";
  std::uint32_t batch = 50;
  std::uint32_t rounds = 25;
  std::uint64_t commands = 200'000;  // of a round, at most
};

struct ExecutionWorkload {
  std::string label;
  ServiceKind service = ServiceKind::kKv;
  std::uint64_t keys = 0;
  std::uint32_t value_bytes = 8;
  std::uint32_t range_entries = 0;  // 0: updates
  bool one_owner = false;           // however many workers there are
};

/// What a command took in one round, in nanoseconds.
struct ExecutionRound {
  double one = 0;      // with one worker
  double several = 0;  // with several
  double service = 0;  // of a worker, in the service
  double rest = 0;     // of the first worker: the order, sessions, handing out, replies

  /// With so many workers, all cores alike, by a model: the first worker does the rest, and of the
  /// services' part what makes all equally busy.
  double modelled(std::uint32_t workers, bool one_owner) const;
};

/// Fails if the replicas come to different states or answers.
annulus::Result<std::vector<ExecutionRound>> run_execution(const ExecutionOptions& options,
                                                           const ExecutionWorkload& workload);

}  // namespace annulus::bench
