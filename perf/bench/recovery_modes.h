// The part of `annulus bench recovery` that has all ways to recover in one run.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "dataplane/result.h"
#include "perf/bench/durable_server.h"
#include "perf/bench/report.h"

namespace annulus::bench {

struct ModesOptions {
  std::uint32_t old_batches = 20'000;               // between the checkpoint and each kill
  std::vector<std::uint32_t> shares = {0, 5, 100};  // percent of new commands that depend on them
  std::string only;                                 // one mode; empty: all
  std::string plot;                                 // the picture's name; empty: none
};

/// The logs of `cluster` are made so long that the old batches cause no checkpoint.
Status run_recovery_modes(const DurableCluster& cluster, const ModesOptions& options,
                          Report& report);
/// The default mode without dependent commands, with the state of `cluster` and with a larger one.
/// Both with one replica, which takes up to twice its values in memory.
Status run_recovery_sizes(DurableCluster cluster, std::uint32_t large_mb,
                          const ModesOptions& options, Report& report);

}  // namespace annulus::bench
