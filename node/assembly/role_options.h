// Derives the sizes and settings of a replica's parts from its configuration.
#pragma once

#include <cstdint>

#include "node/assembly/node.h"
#include "recovery/recovery_roles.h"

namespace annulus::tools {

/// A replica's values wait in the ring of deliveries, as descriptors, or as proposed values. These
/// share a budget of one learner window, which the pools of buffers are sized for.
std::uint32_t delivery_ring_capacity(const Limits& limits);

statemachine::Speculate what_to_speculate(const NodeSetup& setup);

/// The options that follow from the cluster's configuration alone.
statemachine::EngineOptions engine_options(const ClusterConfig& cluster, const NodeConfig& node,
                                           std::uint32_t workers);

recovery::RecoveryOptions recovery_options(const ClusterConfig& cluster, const NodeConfig& node);

}  // namespace annulus::tools
