// Judges the reads that may be stale: whether each shows what its answer says that it shows, and
// nothing older than what its stream had seen.
#pragma once

#include <string>

#include "tests/sim/checkers/replay.h"
#include "tests/sim/workloads/client.h"

namespace annulus::sim {

/// `replay` was run. Returns what is wrong in words, or nothing.
std::string check_stale_reads(const History& history, const Replay& replay,
                              std::uint32_t reply_bytes_max, const Limits& limits);

}  // namespace annulus::sim
