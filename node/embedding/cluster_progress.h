// Compares the replicas of an in-process Cluster while they run: how far each has executed, and the
// hash of its state. Used by cluster.cc.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "node/assembly/node.h"
#include "node/config.h"
#include "statemachine/state_hash.h"

namespace annulus::tools {

/// Implements Cluster::replicas_apart().
std::uint64_t instances_between_replicas(std::span<const std::unique_ptr<Node>> nodes);

/// Implements Cluster::state_hashes(). `nodes` begins with those of `config.nodes`, in that order.
Result<std::vector<statemachine::StateHashes>> collect_state_hashes(
    std::span<const std::unique_ptr<Node>> nodes, const ClusterConfig& config,
    dataplane::Clock& clock, Nanos patience);

}  // namespace annulus::tools
