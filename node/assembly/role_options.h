// Derives the options of acceptors and replicas from the cluster's configuration. make_node() adds
// what depends on the process and on the start. The fault simulator adds its own choices instead.
#pragma once

#include <cstdint>
#include <functional>

#include "node/assembly/node.h"
#include "recovery/recovery_roles.h"

namespace annulus::tools {

struct ReplicaNodeOptions {
  using DeliveryRing = dataplane::SpscRing<consensus::Delivery>;

  consensus::LearnerNodeOptions learner;
  statemachine::EngineOptions engine;
  recovery::RecoveryOptions recovery;  // Its `on_fallback`, if set, replaces Node::fallback().
  std::uint32_t deliveries_max = 0;
  std::uint32_t replies_max = 1'024;  // frames on their way out of each worker
  bool drives_timers = true;          // Otherwise a client must send the ticks of entity services.
  /// Takes the ring that the engine reads, and returns another for the learner to fill. The caller
  /// then passes the deliveries on.
  std::function<DeliveryRing&(DeliveryRing&)> tap = {};
};

/// Turns the options of a replica into those of a standby. `cluster` has the standbys as nodes.
void make_standby(const ClusterConfig& cluster, const NodeConfig& node,
                  ReplicaNodeOptions& options);

/// A replica's values wait in the ring of deliveries, as descriptors, or as proposed values. These
/// share a budget of one learner window, which the pools of buffers are sized for.
std::uint32_t delivery_ring_capacity(const Limits& limits);

/// The bytes of decided and of undecided values that an acceptor holds at most.
std::uint64_t retained_bytes(const Limits& limits);
std::uint64_t undecided_bytes(const Limits& limits);

consensus::AcceptorNodeOptions acceptor_options(const ClusterConfig& cluster,
                                                const NodeConfig& node, std::uint32_t frame_bytes);
consensus::LearnerNodeOptions learner_options(const ClusterConfig& cluster, const NodeConfig& node);
statemachine::EngineOptions engine_options(const ClusterConfig& cluster, const NodeConfig& node,
                                           std::uint32_t workers);
recovery::RecoveryOptions recovery_options(const ClusterConfig& cluster, const NodeConfig& node);

}  // namespace annulus::tools
