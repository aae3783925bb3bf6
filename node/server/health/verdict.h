// Decides whether the cluster serves, what is wrong, and what limits it. `annulus top` and the
// status page only display the result.
#pragma once

#include <string>
#include <vector>

#include "node/server/health/cluster_view.h"
#include "node/server/health/figures.h"
#include "node/server/status/process_report.h"

namespace annulus::tools {

/// Returns the fullest store of each service that has a limit.
std::vector<StoreUse> store_uses(const Figures& figures);

NativeLoad native_load(const Period& period);
/// Returns the latencies of the process's proxies and of the native clients together.
dataplane::Histogram::Snapshot client_latency(const Period& period);

/// Returns an entry for each replica that has several workers.
std::vector<WorkerWaits> worker_waits(const Period& period);

/// Returns "" if the process knows of no coordinator.
std::string coordinator_name(const ClusterView& view, const Figures& figures);

/// The worst finding comes first. The cluster serves unless that is an outage.
std::vector<Finding> judge(const ClusterView& view, const Period& period);

}  // namespace annulus::tools
