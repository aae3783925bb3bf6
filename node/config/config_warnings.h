// What a valid configuration allows but its author hardly meant. `config check`, `doctor` and every
// node that starts print these warnings.
#pragma once

#include <string>
#include <vector>

#include "node/config.h"

namespace annulus::tools {

/// Returns the warnings of proxies that are less protected than another.
std::vector<std::string> weaker_proxies(const ClusterConfig& cluster);

/// `unnamed` are the default names of the nodes whose tables have no `name`.
std::vector<std::string> config_warnings(const ClusterConfig& cluster, const ProcessConfig& process,
                                         const std::vector<std::string>& unnamed);

/// Returns "" if the data that so many replicas may hold fits into the machine and the cgroup.
std::string memory_limit_warning(const ClusterConfig& cluster, std::size_t replicas);

}  // namespace annulus::tools
