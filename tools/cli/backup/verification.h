// Verifies a backup for the commands that are about to rely on it.
#pragma once

#include "recovery/backup/backup.h"

namespace annulus::tools {

inline constexpr const char* kMayLackWrites =
    "warning: this backup was taken without a quorum. It has the commands up to its instance, and "
    "lacks any later ones that were acknowledged but had not reached the surviving replicas\n";

/// Verifies the backup with a progress bar, and prints what it is of.
Status verify_and_describe(const recovery::Backup& backup);

}  // namespace annulus::tools
