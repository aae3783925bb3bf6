// The incident in which an acceptor gets an old copy of its log, and starts beside one that has
// missed the latest writes. In some runs the other logs have been moved to new files, too, and the
// copy may end in many undecided values. No acknowledged write may be lost, no promise may be
// forgotten, and in the end any two acceptors must serve.
#pragma once

#include <cstdint>
#include <string>

#include "tests/sim/cluster/testbed.h"

namespace annulus::sim {

/// Returns what went wrong, or "".
std::string run_old_copy(Rng rng, std::uint64_t world_seed);

}  // namespace annulus::sim
