// For programs that have a whole cluster within themselves: Cluster, and what it is made from.
#pragma once

#include "annulus/main.h"
#include "node/cluster.h"

namespace annulus {

using statemachine::BlockingClient;
using tools::Cluster;
using tools::ClusterOptions;
using tools::services_of;

}  // namespace annulus
