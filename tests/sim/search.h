// Looking for failures, and for what causes one.
#pragma once

#include <cstdint>
#include <string>

#include "tests/sim/run.h"

namespace annulus::sim {

/// Runs random seeds for so long, in the given mode or each with a random mix of faults. Returns
/// true if none failed.
bool swarm(double minutes, const RunOptions& mode);

/// Leaves out faults of a failing run as long as it still fails in the same way, and tells what
/// happens in what is left. False if the run does not fail.
bool shrink(const RunOptions& options);

/// The command that runs it again.
std::string replay_command(const RunOptions& options);

}  // namespace annulus::sim
