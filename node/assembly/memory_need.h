// The memory that servers need on one machine when their stores are full. `init` chooses its limit
// by this sum, and `config check` and a starting server warn by it. docs/operating/sizing.md lists
// its terms, and tests/cluster/configuration/machine_memory.py measures that they suffice.
#pragma once

#include <cstdint>
#include <span>
#include <string>

#include "node/assembly/server.h"

namespace annulus::tools {

/// A store takes up to so many times its `memory_mb`. Its headroom is 1.4 times that limit, partly
/// filled segments take 1.6 times their content, and an export copies 1.25 times the content.
constexpr std::uint64_t kMemoryPerLimit = 4;

/// Includes the operating system. Each server has the threads that it would start on this machine.
std::uint64_t needed_memory_mb(const Config& config, std::span<const Server> servers);

/// Returns "" if the servers fit into this machine and its cgroup.
std::string memory_warning(const Config& config, std::span<const Server> servers);

}  // namespace annulus::tools
