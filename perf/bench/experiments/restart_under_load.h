// The restarts of `annulus bench recovery`, idle or while clients keep writing.
#pragma once

#include <vector>

#include "perf/bench/experiments/restart_series.h"

namespace annulus::bench {

/// Kills the whole server, and times a read of the key that was written last.
Status run_server_restarts(const DurableCluster& cluster, const RestartOptions& options,
                           const std::vector<RestartCase>& cases, Report& report);
/// The case of ICDCS'17: one replica misses the old batches, and restarts while the other serves.
/// Each node is a process, and the cases must have load.
Status run_replica_restarts(const DurableCluster& cluster, const RestartOptions& options,
                            const std::vector<RestartCase>& cases, Report& report);

}  // namespace annulus::bench
