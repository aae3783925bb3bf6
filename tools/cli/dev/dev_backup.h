// Chooses the settings and the replicas of the cluster in which `annulus dev --backup` opens a
// backup.
#pragma once

#include <string>

#include "node/config.h"

namespace annulus::tools {

/// The result has an id, and as few unnamed replicas as the backup can be restored onto.
Result<ClusterConfig> cluster_for_backup(const std::string& directory);

}  // namespace annulus::tools
