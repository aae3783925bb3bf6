// How a backup gets the roots of all groups of replicas as of one instance. It speaks as kNoNode:
// 1. It asks one replica of each group for a root, as a peer does, and so gets a lease.
// 2. It has a value with kBackupMask ordered, whose id has its epoch. The value changes nothing.
// 3. Each of those replicas cuts at that instance, and offers the root of that cut from then on. A
//    replica that cannot do so offers a later root, and the backup begins again.
#pragma once

#include "consensus/types.h"

namespace annulus::recovery {

/// It concerns every replica, as kAllPartitions does.
constexpr consensus::PartitionMask kBackupMask{raw(consensus::kAllPartitions) >> 2U};

}  // namespace annulus::recovery
