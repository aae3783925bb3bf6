// Fetches the paged reports (consensus/wire/paged_report.h) of replicas over the cluster's network,
// from a kernel socket or through a DPDK server of this machine.
#pragma once

#include <string>
#include <vector>

#include "dataplane/result.h"
#include "node/config.h"

namespace annulus::tools {

/// Returns a text for each replica, which is empty if it has not answered within a few seconds.
Result<std::vector<std::string>> fetch_replica_reports(
    const Config& config, const std::vector<dataplane::Endpoint>& replicas);

}  // namespace annulus::tools
