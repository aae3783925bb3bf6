// Decides whether the cluster serves, what is wrong, and what limits it. `annulus top` and the
// status page only display the result.
#pragma once

#include <string>
#include <vector>

#include "node/server/health/cluster_view.h"
#include "node/server/health/figures.h"
#include "node/server/status/finding.h"

namespace annulus::tools {

struct StoreUse {
  std::string service;
  std::uint64_t used_bytes = 0;
  std::uint64_t limit_bytes = 0;  // never 0
  bool can_evict = false;
};
/// Returns the fullest store of each service that has a limit.
std::vector<StoreUse> store_uses(const Figures& figures);

/// The shares of a period in which all workers of a replica waited for single commands.
struct WorkerWaits {
  struct Cause {
    std::string text;
    double share = 0;
  };
  std::string replica;
  double share = 0;
  std::vector<Cause> causes = {};  // The worst comes first.
};
/// Returns an entry for each replica that has several workers.
std::vector<WorkerWaits> worker_waits(const Period& period);

/// Returns "" if the process knows of no coordinator.
std::string coordinator_name(const ClusterView& view, const Figures& figures);

/// The worst finding comes first. The cluster serves unless that is an outage.
std::vector<Finding> judge(const ClusterView& view, const Period& period);

}  // namespace annulus::tools
