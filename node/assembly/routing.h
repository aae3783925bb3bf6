// Makes the instances of services that clients ask for the key classes of their commands.
#pragma once

#include <memory>

#include "node/config.h"
#include "node/services.h"
#include "statemachine/batch/router.h"

namespace annulus::tools {

/// For the configured services that this program has and that allow it (routes_in_clients).
std::shared_ptr<const statemachine::RoutingServices> make_routing(const ClusterConfig& cluster);

/// For the built-in ones among a replica's services, where no configuration names them.
std::shared_ptr<const statemachine::RoutingServices> routing_like(const Services& services,
                                                                  const ClusterConfig& cluster);

}  // namespace annulus::tools
