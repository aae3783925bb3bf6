// An operator asks for a merge while a replica is cut off, and leaves. The merge must not begin
// when that replica returns. run_seed() adds this to the end of the seeds that can have it.
#pragma once

#include "tests/sim/cluster/hosts.h"

namespace annulus::sim {

/// Whether the plan ends with groups that could be merged.
bool has_abandoned_merge(const ClusterPlan& plan);
/// The world must be healed and at rest. It gets the failure, if there is one.
void run_abandoned_merge(World& world, const ClusterPlan& plan, Hosts& hosts);

}  // namespace annulus::sim
