// What a valid configuration allows but its author hardly meant. `config check`, `doctor` and every
// node that starts print these warnings.
#pragma once

#include <string>
#include <vector>

#include "node/config.h"

namespace annulus::tools {

/// `unnamed` are the default names of the nodes whose tables have no `name`.
std::vector<std::string> config_warnings(const ClusterConfig& cluster, const ProcessConfig& process,
                                         const std::vector<std::string>& unnamed);

}  // namespace annulus::tools
