// What a valid configuration asks for that this machine cannot give: `annulus node` would refuse to
// start. For `annulus config check`.
#pragma once

#include <string>
#include <vector>

#include "node/config.h"

namespace annulus::tools {

/// The nodes whose address is one of this machine's; or those that `name` stands for (see
/// find_server()), which then are meant to run here. On dpdk the address is the device's, and
/// nothing tells whose that is: all of them.
std::vector<const NodeConfig*> nodes_here(const Config& config, const std::string& name = "");

/// One line for each fault of those nodes. Over DPDK and without `name`, it only compares the
/// settings with those that are stored or running here. It changes nothing.
std::vector<std::string> faults_here(const Config& config, const std::string& name = "");

/// One line for each problem that does not keep those nodes from starting, such as an expired
/// certificate.
std::vector<std::string> warnings_here(const Config& config, const std::string& name = "");

}  // namespace annulus::tools
