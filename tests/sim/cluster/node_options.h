// Turns a ClusterPlan into the options of each acceptor, replica and client. Hosts calls it
// whenever a machine starts.
#pragma once

#include <cstdint>

#include "consensus/stages/acceptor_node.h"
#include "consensus/stages/learner_node.h"
#include "node/simulation/world/failure.h"
#include "node/simulation/world/rng.h"
#include "recovery/recovery_roles.h"
#include "statemachine/execution/engine.h"
#include "tests/sim/cluster/cluster_plan.h"
#include "tests/sim/workloads/client.h"

namespace annulus::sim {

/// Any error that the node reports sets `failure`, which outlives the node.
consensus::AcceptorNodeOptions acceptor_options(const ClusterPlan& plan, std::uint32_t acceptor,
                                                Failure& failure);
/// `epoch` counts the starts of the replica.
consensus::LearnerNodeOptions learner_options(const ClusterPlan& plan, std::uint32_t learner,
                                              std::uint64_t epoch, Failure& failure);
/// Sizes and times are so small that a short run has many cuts, images and checkpoints.
recovery::RecoveryOptions recovery_options(const ClusterPlan& plan, std::uint32_t learner,
                                           std::uint64_t epoch, Failure& failure);
statemachine::EngineOptions engine_options(const ClusterPlan& plan, std::uint32_t learner,
                                           std::uint64_t epoch);
SimClientOptions client_options(const ClusterPlan& plan, std::uint32_t index, const LoadPlan& load,
                                Rng& rng);

}  // namespace annulus::sim
