// Sums up what the transports of a process have counted, for `annulus top` and the status page.
#pragma once

#include <optional>

#include "node/server/health/cluster_view.h"
#include "node/server/health/figures.h"
#include "node/server/status/process_report.h"

namespace annulus::tools {

/// Returns nothing for a process that uses no network.
std::optional<NetworkLoad> network_load(const ClusterView& view, const Period& period);

}  // namespace annulus::tools
