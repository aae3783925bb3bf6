// Keeps `cluster upgrade` from raising the level if the stores would then count more than their
// memory limits.
#pragma once

#include "node/server/health/cluster_verdict.h"

namespace annulus::tools {

/// Goes by what the replicas have reported. A store that can evict keys makes room by itself.
Status check_room_for_upgrade(const ClusterReport& report, consensus::Rules target);

}  // namespace annulus::tools
