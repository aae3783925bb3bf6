// Whether the cluster's multicast group works between this machine and the nodes that run. The
// check listens to the group, and asks the nodes how they stand, directly and through the group.
#pragma once

#include "node/assembly/server.h"
#include "tools/cli/doctor/machine.h"

namespace annulus::doctor {

/// Good only if a datagram to the group was seen to cross the network, or if the cluster has just
/// one host. Bad if a node that runs is cut off from the group. Takes up to three seconds.
Finding check_multicast(const tools::ClusterConfig& cluster, const tools::Server& server);

}  // namespace annulus::doctor
