// Tells a cluster that was created anew from the one of an earlier backup, although both have the
// same id. `annulus backup` asks this before it replaces that backup.
#pragma once

#include "node/config.h"
#include "recovery/backup/group_root.h"

namespace annulus::tools {

/// Returns false only if the sessions prove that `later` does not descend from `earlier`, whose
/// instance must not be higher. The roots may be of any groups, since all have the same sessions.
bool may_descend_from(const ClusterConfig& cluster, const recovery::GroupRoot& later,
                      const recovery::GroupRoot& earlier);

}  // namespace annulus::tools
