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

}  // namespace annulus::tools
