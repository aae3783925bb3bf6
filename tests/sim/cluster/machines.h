// The machines of a simulated cluster, and what can be read from them. Hosts starts and stops them;
// the operator, the faults and the checks look at them.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "consensus/stages/acceptor_node.h"
#include "consensus/stages/learner_node.h"
#include "consensus/wire/group_feed.h"
#include "node/simulation/world/disk.h"
#include "node/simulation/world/worker_turns.h"
#include "node/simulation/world/world.h"
#include "recovery/log/acceptor_log.h"
#include "services/btree/btree.h"
#include "services/kv_service/kv_service.h"
#include "statemachine/execution/engine.h"
#include "tests/sim/checkers/delivery_checker.h"
#include "tests/sim/cluster/cluster_plan.h"
#include "tests/sim/workloads/client.h"
#include "tests/sim/workloads/raw_client.h"
#include "tests/sim/world/node_transport.h"

namespace annulus::sim {

/// A stage between a learner and its worker that shows every delivery to the checker.
class DeliveryTap final : public dataplane::Stage {
 public:
  using Ring = dataplane::SpscRing<consensus::Delivery>;
  DeliveryTap(std::uint32_t learner, Ring& from, Ring* to, DeliveryChecker& checker,
              std::function<void(const consensus::Value&)> first_delivered, World& world)
      : learner_(learner),
        from_(from),
        to_(to),
        checker_(checker),
        first_delivered_(std::move(first_delivered)),
        world_(world) {}

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "tap"; }

 private:
  std::uint32_t learner_;
  Ring& from_;
  Ring* to_;
  DeliveryChecker& checker_;
  std::function<void(const consensus::Value&)> first_delivered_;
  World& world_;
};

/// The services, and the engine that calls them.
struct Replica {
  using Rings = statemachine::Engine::Rings;
  Replica(const statemachine::EngineOptions& options, const ClusterPlan& plan, const Rings& rings)
      : kv({kKvService, plan.limits.kv * (plan.limits_differ ? 2 : 1)}),
        btree({kBtreeService, plan.limits.btree * (plan.limits_differ ? 2 : 1)}),
        orders(plan.has_gateways ? make_order_service(plan.orders_limit) : nullptr),
        engine(options, services(), rings) {}

  std::vector<statemachine::Service*> services() {
    if (orders == nullptr) return {nullptr, &kv, &btree};
    return {nullptr, &kv, &btree, orders.get()};
  }

  statemachine::kv::KvService kv;
  statemachine::btree::BtreeService btree;
  std::unique_ptr<statemachine::OwnedService> orders;
  statemachine::Engine engine;
};

/// A replica outside the cluster, with one worker. It is given values or states directly.
struct LoneReplica {
  LoneReplica(const statemachine::EngineOptions& options, const ClusterPlan& plan,
              consensus::PartitionMask partitions);
  /// Returns when the value is executed, or passed over.
  void execute(consensus::Instance instance, const DeliveryChecker::Chosen& chosen);

  const bool divided;
  const consensus::PartitionMask own;
  dataplane::BufferPool pool;
  DeliveryTap::Ring deliveries{2};
  consensus::ReplyRings replies{2};
  dataplane::SpscRing<consensus::Proposal> proposals{1};
  consensus::StateExchange state;
  std::optional<Replica> replica;
};

/// A restart replaces everything in a machine except its platter and its feed.
struct AcceptorMachine {
  bool crashed = false;
  std::uint64_t incarnation = 1;
  std::shared_ptr<Platter> platter;
  std::unique_ptr<NodeTransport> transport;
  /// Those of earlier starts, whose frames the replica that it feeds may still hold.
  std::vector<std::unique_ptr<NodeTransport>> old_transports;
  std::unique_ptr<consensus::GroupFeed> feed;  // null unless ClusterPlan::has_feed()
  std::unique_ptr<recovery::AcceptorLog> log;
  SimDisk* disk = nullptr;  // the log's
  std::unique_ptr<consensus::AcceptorNode> node;

  /// Whether it is up, has been admitted and holds all that earlier members decided.
  bool is_healthy() const {
    return !crashed && !node->failed() && node->standing() != consensus::Standing::kJoining &&
           node->acceptor().storage().settled();
  }
};
struct LearnerMachine {
  bool crashed = false;
  bool removed = false;    // by a change of members; it does not come back
  Nanos silent_until = 0;  // cut off from others for longer than they wait for it
  std::uint64_t incarnation = 1;
  std::unique_ptr<NodeTransport> transport;
  std::unique_ptr<consensus::LocalReads> local_reads;  // Its clients outlive a restart.
  std::unique_ptr<DeliveryTap::Ring> deliveries;
  std::unique_ptr<consensus::ReplyRings> replies;
  std::unique_ptr<dataplane::SpscRing<consensus::Proposal>> proposals;
  std::unique_ptr<DeliveryTap> tap;
  std::unique_ptr<DeliveryTap::Ring> tapped;  // from the tap to the worker
  std::unique_ptr<consensus::StateExchange> state;
  std::shared_ptr<Platter> platter;  // of its checkpoints; null: it has none
  SimDisk* disk = nullptr;           // theirs
  std::unique_ptr<Replica> replica;
  std::unique_ptr<consensus::LearnerNode> node;  // It must end before the replica's engine.
  std::vector<std::unique_ptr<WorkerTurns>> workers;

  /// It has all of its state, and executes what is decided.
  bool holds_state() const {
    return node->current() &&
           replica->engine.storage().phase == statemachine::StorageLink::Phase::kRunning;
  }
};
struct ClientMachine {
  bool crashed = false;
  std::uint64_t epoch = 0;  // in the ids of its values
  std::unique_ptr<NodeTransport> transport;
  std::unique_ptr<SimClient> client;
};
struct RawMachine {
  bool crashed = false;
  std::unique_ptr<NodeTransport> transport;
  std::unique_ptr<RawClient> client;
};

/// Nodes are numbered in the order of these four lists.
class Machines {
 public:
  /// The plan outlives this object.
  explicit Machines(const ClusterPlan& plan);

  std::vector<AcceptorMachine> acceptors;
  std::vector<LearnerMachine> learners;
  std::vector<ClientMachine> clients;
  std::vector<RawMachine> raw_clients;

  std::uint32_t acceptor_count() const { return static_cast<std::uint32_t>(acceptors.size()); }
  std::uint32_t replica_count() const { return static_cast<std::uint32_t>(learners.size()); }
  /// The number of network ends of acceptors and learners. Those of the clients follow.
  std::uint32_t node_ends() const { return acceptor_count() + replica_count(); }
  /// The number of network ends, including those of the clients.
  std::uint32_t ends() const {
    return node_ends() + static_cast<std::uint32_t>(clients.size() + raw_clients.size());
  }
  /// The configuration with which the cluster starts.
  const consensus::Configuration& bootstrap() const { return bootstrap_; }
  /// The newest configuration under which any acceptor has acted.
  const consensus::Configuration& members() const;
  bool is_member(const consensus::Configuration& members, std::uint32_t acceptor) const;
  std::uint32_t newest_epoch() const;
  /// The node numbers of the replicas that may lose their memory. Another replica of the same
  /// partitions never does.
  std::vector<std::uint32_t> returning_nodes() const;
  /// The partitions that the learner should hold in the end. They are empty if a merge removes it.
  consensus::PartitionMask last_held(std::size_t learner) const;
  /// Whether the learner is behind the log for good. Other replicas execute its partitions, but
  /// none holds exactly those, so none can give it a state.
  bool is_left_behind(std::uint32_t learner) const;

 private:
  const ClusterPlan& plan_;
  const consensus::Configuration bootstrap_;
  mutable consensus::Configuration members_;
};

enum class MachineKind : std::uint8_t { kAcceptor, kLearner, kClient, kRawClient };
constexpr Endpoint endpoint_of(MachineKind kind, std::uint32_t index) {
  return {0x0a000000 + (static_cast<std::uint32_t>(kind) << 8U) + index + 1, 7'000};
}

}  // namespace annulus::sim
