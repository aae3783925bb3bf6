// Flips bits in the files of a server that is down, at places that its next start reads.
#pragma once

#include <cstdint>
#include <string>

#include "perf/bench/load/key_chooser.h"

namespace annulus::chaos {

// Each function returns false if the file has no such part yet.

/// Damages one of the newest blocks of an acceptor's log.
bool damage_log(const std::string& path, bench::Random& random);
bool damage_checkpoint_head(const std::string& path);
/// Each server has its own third of the key classes for this, so no class is ever lost everywhere.
bool damage_key_class(const std::string& path, std::uint32_t server, bench::Random& random);

}  // namespace annulus::chaos
