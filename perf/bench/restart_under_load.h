// The parts of `annulus bench recovery` that restart a cluster while clients keep writing.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "dataplane/result.h"
#include "perf/bench/durable_server.h"
#include "perf/bench/report.h"

namespace annulus::bench {

struct RestartOptions {
  std::uint32_t old_batches = 20'000;  // between the checkpoint and each kill
  /// For each restart, the percentage of new commands that write the keys of the old batches.
  std::vector<std::uint32_t> shares = {0};
  std::string plot;  // the picture's name, or empty
};

/// The logs of `cluster` are made so long that the old batches cause no checkpoint.
Status run_restarts(const DurableCluster& cluster, const RestartOptions& options, Report& report);
/// Restarts with the state of `cluster` and with a larger one. Both have one replica, which takes
/// up to twice its values in memory.
Status run_restart_sizes(DurableCluster cluster, std::uint32_t large_mb,
                         const RestartOptions& options, Report& report);

}  // namespace annulus::bench
