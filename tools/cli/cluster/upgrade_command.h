// `annulus cluster upgrade`: raises the feature level and the services' versions to what all
// members support (docs/operating/upgrading.md).
#pragma once

#include <string>

#include "node/config.h"
#include "node/server/status/cluster_report.h"

namespace annulus::tools {

/// For `cluster status`: the active versions in a report, and whether an upgrade is under way.
std::string versions_line(const Config& config, const ClusterReport& report);

}  // namespace annulus::tools
