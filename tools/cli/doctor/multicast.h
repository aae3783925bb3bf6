// Whether the cluster's multicast group works between this machine and the nodes that run. The
// check listens to the group, and asks the nodes how they stand, directly and through the group.
#pragma once

#include <optional>

#include "node/assembly/server.h"
#include "tools/cli/doctor/machine.h"

namespace annulus::doctor {

/// Good only if a datagram to the group was seen to cross the network, or if the cluster has just
/// one host. Bad if a node that runs is cut off from the group. Takes up to three seconds.
Finding check_multicast(const tools::ClusterConfig& cluster, const tools::Server& server);

/// For a cluster without a group, this says whether multicast would help, and whether it would
/// work. It sends nothing unless `trial_seconds` is above 0. One machine gets no advice.
std::optional<Finding> advise_on_multicast(const tools::ClusterConfig& cluster,
                                           const tools::Server& server,
                                           std::uint32_t trial_seconds);

}  // namespace annulus::doctor
