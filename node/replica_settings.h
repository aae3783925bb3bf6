// Derives the sizes and settings of a replica's parts from its configuration.
#pragma once

#include <cstdint>

#include "node/node.h"
#include "recovery/store/checkpoint_file.h"

namespace annulus::tools {

/// A replica's values wait in the ring of deliveries, as descriptors, or as proposed values. These
/// share a budget of one learner window, which the pools of buffers are sized for.
std::uint32_t delivery_ring_capacity(const Limits& limits);

statemachine::Speculate what_to_speculate(const NodeSetup& setup);

/// The options that follow from the cluster's configuration alone.
statemachine::EngineOptions engine_options(const ClusterConfig& cluster, const NodeConfig& node,
                                           std::uint32_t workers);

/// What all segments of the services can hold.
std::uint64_t services_bytes(const Services& services);

/// The most that a copy of the whole state takes, if the services hold `services` bytes.
std::uint64_t copy_bytes(const ClusterConfig& cluster, std::uint64_t services);

/// The memory for values that wait while a copy is fetched. It is as large as the services' state,
/// because both come over one network. For a small state it holds a tenth of a second of values.
std::uint64_t value_log_bytes(const ClusterConfig& cluster, std::uint64_t services);

/// Sized for the longest segment of any service, and for as many as all of them can have.
recovery::CheckpointOptions checkpoint_options(const ClusterConfig& cluster,
                                               const Services& services);

}  // namespace annulus::tools
