// One chaos run: it starts a cluster and its load, injects faults, and verifies the result.
#pragma once

#include "node/server/process/signals.h"
#include "tests/chaos/report.h"

namespace annulus::chaos {

/// The error says why no run took place. No thread may have been started yet.
Result<RunReport> run_chaos(const RunOptions& options, const tools::StopSignals& signals);

}  // namespace annulus::chaos
