// One simulated cluster: a configuration drawn from the seed, and the production stages of its
// acceptors, replicas and clients, joined by the simulated network.
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "consensus/stages/acceptor_node.h"
#include "consensus/stages/learner_node.h"
#include "recovery/log/acceptor_log.h"
#include "recovery/recovery_roles.h"
#include "statemachine/execution/engine.h"
#include "statemachine/partition_map.h"
#include "statemachine/services/btree/btree.h"
#include "statemachine/services/kv/kv.h"
#include "tests/sim/checkers/transfer_watch.h"
#include "tests/sim/cluster/rolling_upgrade.h"
#include "tests/sim/faults/foreigner.h"
#include "tests/sim/workloads/client.h"
#include "tests/sim/workloads/raw_client.h"
#include "tests/sim/world/disk.h"
#include "tests/sim/world/node_transport.h"
#include "tests/sim/world/worker_turns.h"
#include "tests/sim/world/world.h"

namespace annulus::sim {

constexpr std::uint32_t kReplyBytesMax = 128 * 1024;
constexpr std::uint32_t kLongReplyBytesMax = 4U << 20U;
constexpr std::uint64_t kCluster = 0x5eed;
/// The one counter that is of this machine, not of the simulated ones: it differs from run to run.
constexpr const char* kHostCycles = "node.upkeep_cycles";
constexpr consensus::NodeId acceptor_id(std::uint32_t index) {
  return consensus::NodeId{1 + index};
}
constexpr consensus::NodeId learner_id(std::uint32_t index) {
  return consensus::NodeId{101 + index};
}

/// Four partitions with two replicas each.
constexpr std::size_t kReplicasMax = 8;

/// The settings in which replicas differ. None of them may change a result.
struct EnginePlan {
  std::uint32_t workers = 1;
  std::string execution = "ranges";
  statemachine::Speculate speculate{};
  std::uint32_t batches_in_flight = 8;
  std::string recovery = "ranges";
  std::uint64_t cut_bytes = 64U << 10U;
  std::uint64_t cut_allowance_bytes = 32U << 20U;
  std::uint64_t install_bytes_per_turn = 64U << 10U;
  std::string describe() const;
};

/// What a seed decides about the cluster itself.
struct ClusterPlan {
  std::uint32_t acceptors = 3;
  std::vector<consensus::PartitionMask> learners;
  std::array<EnginePlan, kReplicasMax> engines;  // by learner
  consensus::Dissemination dissemination{};
  Links links = Links::kNone;
  bool secret = false;  // and with it an intruder; only with links
  bool encrypt = false;
  std::uint32_t packet_bytes_max = 1'252;  // the MTU less the IPv4 and UDP headers
  std::uint32_t frame_bytes_max = 1'252;   // as the roles see it; without links, that of a packet
  HostQuality host;                        // of most hosts
  std::uint32_t slow_megabits_per_second = 0;  // of one host in ten
  std::uint32_t value_bytes_max = 32'768;
  std::uint32_t long_ppm = 0;       // commands that fit no value
  std::uint32_t compress_from = 0;  // bytes of a batch; 0: none is compressed
  statemachine::Reads reads{};      // how clients read
  std::uint32_t stale_ppm = 0;      // reads that may be stale
  Nanos audit_period = 0;           // replicas verify and compare their states; 0: they do not
  std::uint32_t window = 64;
  std::uint32_t learner_window = 256;
  std::uint32_t retain = 4'096;
  std::uint64_t retain_bytes = 128u << 20;
  std::uint32_t ring_capacity = 16;  // between learner and worker
  LinkQuality base;                  // every link starts from this
  bool split_payloads = false;
  Nanos session_idle = 3'600 * kSecond;
  bool changes = false;  // an operator adds and takes out members; one more acceptor waits for that
  bool foreign = false;  // a node of another wire version speaks
  bool durable = false;  // acceptors have disks
  bool crowded = false;  // few segments hold all, and fill; replies and sessions have little memory
  Limits limits{256u << 20, 64u << 20};  // of both services
  bool limits_differ =
      false;  // each start of a replica has another local limit, of up to twice that
  statemachine::SessionOptions sessions{256, 1u << 20, 256};
  std::uint32_t reply_bytes_max = kReplyBytesMax;
  bool checkpoints = false;           // replicas have disks
  bool faulty_checkpoints = false;    // on those, some writes fail and some reads are wrong
  std::uint32_t log_blocks = 32'768;  // of each acceptor's disk: never goes round
  DiskQuality disk;
  std::uint32_t disk_depth = 4;
  std::uint32_t damaged = 0;  // the one acceptor whose disk may be damaged
  std::uint32_t small = ~0u;  // the one whose disk will be full, if any
  std::uint32_t small_blocks = 0;
  /// By service, where its partitions begin, if the services know of them; else empty.
  std::vector<statemachine::PartitionStarts> starts;
  /// Not 0: the last four replicas begin with the last two partitions. From this time on an
  /// operator wants the last one moved, so that they hold what `learners` says.
  Nanos moves_at = 0;
  /// Not 0: from this time on, and after any move, an operator wants the groups of the last two
  /// partitions merged.
  Nanos merges_at = 0;
  bool merges_upwards = false;  // The replicas of the last partition are the takers.
  /// Not 0: nodes run two releases, and from this time on an operator wants the level raised.
  Nanos upgrades_at = 0;
  bool is_founded_upgraded = false;  // All nodes have the next release from the start.
  bool has_next_release() const { return upgrades_at != 0; }
  bool has_redis = false;         // Most commands are Redis's; see redis_workload.h.
  bool has_long_replies = false;  // Clients fetch them. Only with `has_redis`.
  /// Redis commands meet the memory limit. The model does not know what collections weigh, so
  /// replies are not judged, but only the states of the replicas.
  bool redis_fills_store() const { return has_redis && limits.kv < ClusterPlan{}.limits.kv; }
  std::uint32_t longest_reply_bytes() const {
    return has_long_replies ? kLongReplyBytesMax : reply_bytes_max;
  }
  consensus::GroupMerge merge() const;
  bool divided() const { return !starts.empty(); }
  std::uint32_t partitions() const {
    return divided() ? static_cast<std::uint32_t>(starts[kKvService].size()) : 1;
  }
  /// What the learner holds when the cluster starts.
  consensus::PartitionMask first_held(std::size_t learner) const;
  /// Values are for some partitions only, and services, which do not know of these, execute them.
  bool partitioned() const { return !divided() && learners[0] != consensus::kAllPartitions; }
  /// For one client, or for whoever judges; null if the state is not divided.
  std::shared_ptr<statemachine::PartitionMap> make_map() const;
  /// What a client needs to declare the key classes of its commands.
  std::shared_ptr<const statemachine::RoutingServices> make_routing() const;
  std::string describe_network() const;
  std::string describe() const;
};
ClusterPlan draw_plan(Rng& rng);

/// Stands between learner and worker: shows every delivery to the checker, in a stage of its own.
class DeliveryTap final : public dataplane::Stage {
 public:
  using Ring = dataplane::SpscRing<consensus::Delivery>;
  DeliveryTap(std::uint32_t learner, Ring& from, Ring* to, ProtocolChecker& checker,
              std::function<void(const consensus::Value&)> first_delivered, World& world,
              const statemachine::Engine& engine)
      : learner_(learner),
        from_(from),
        to_(to),
        checker_(checker),
        first_delivered_(std::move(first_delivered)),
        world_(world),
        engine_(engine) {}

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "tap"; }

 private:
  std::uint32_t learner_;
  Ring& from_;
  Ring* to_;
  ProtocolChecker& checker_;
  std::function<void(const consensus::Value&)> first_delivered_;
  World& world_;
  const statemachine::Engine& engine_;
};

/// What executes: the services and the engine that calls them.
struct Replica {
  using Rings = statemachine::Engine::Rings;
  Replica(const statemachine::EngineOptions& options, const ClusterPlan& plan, const Rings& rings)
      : kv({kKvService, plan.limits.kv * (plan.limits_differ ? 2 : 1)}),
        btree({kBtreeService, plan.limits.btree * (plan.limits_differ ? 2 : 1)}),
        engine(options, {nullptr, &kv, &btree}, rings) {}

  statemachine::kv::KvService kv;
  statemachine::btree::BtreeService btree;
  statemachine::Engine engine;
};

/// A replica outside the cluster, with one worker. It is given values or states directly.
struct LoneReplica {
  LoneReplica(const statemachine::EngineOptions& options, const ClusterPlan& plan,
              consensus::PartitionMask partitions);
  /// Returns when the value is executed, or passed over.
  void execute(consensus::Instance instance, const ProtocolChecker::Chosen& chosen);

  const bool divided;
  const consensus::PartitionMask own;
  dataplane::BufferPool pool;
  DeliveryTap::Ring deliveries{2};
  consensus::ReplyRings replies{2};
  dataplane::SpscRing<consensus::Proposal> proposals{1};
  consensus::StateExchange state;
  std::optional<Replica> replica;
};

/// What a machine holds comes and goes with it, but for the platter.
struct AcceptorMachine {
  bool crashed = false;
  std::uint64_t incarnation = 1;
  std::shared_ptr<Platter> platter;
  std::unique_ptr<NodeTransport> transport;
  std::unique_ptr<recovery::AcceptorLog> log;
  SimDisk* disk = nullptr;  // the log's
  std::unique_ptr<consensus::AcceptorNode> node;
};
struct LearnerMachine {
  bool crashed = false;
  bool removed = false;    // by a change of members; it does not come back
  Nanos silent_until = 0;  // cut off from others for longer than they wait for it
  std::uint64_t incarnation = 1;
  std::unique_ptr<NodeTransport> transport;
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
  std::unique_ptr<NodeTransport> transport;
  std::unique_ptr<SimClient> client;
};
struct RawMachine {
  bool crashed = false;
  std::unique_ptr<NodeTransport> transport;
  std::unique_ptr<RawClient> client;
};

struct LoadPlan {
  std::uint32_t commands = 0;  // in all, over all clients
  std::uint32_t clients = 4;
  std::uint32_t raw_values = 0;  // in all, over all raw clients
  Nanos duration = 0;            // over which the load is spread
};

class Cluster {
 public:
  Cluster(World& world, const ClusterPlan& plan, const LoadPlan& load, Rng rng);

  /// Carries out a fault that is not the world's.
  void on_fault(const Fault& fault);
  /// All that have their state from disk and are down start again.
  void restart_all();
  /// Each client submits at most so many more commands.
  void end_load_after(std::uint32_t commands) {
    for (ClientMachine& machine : clients_) machine.client->end_after(commands);
  }
  /// All clients have what they wanted.
  bool clients_done() const;
  /// Every learner has delivered as far as any other, and some acceptor coordinates.
  bool caught_up() const;
  /// A link still holds relayed frames, and with them their receive buffers.
  bool relays_pending() const;
  /// Agreement at the end, completeness, nothing held that should be free.
  void check_end();
  const History& history() const { return history_; }
  /// What the checkers counted, under their own names.
  void count(std::map<std::string, std::uint64_t>& counters) const;
  /// Who is not done, for a liveness failure.
  std::string describe_unfinished() const;

  std::uint32_t acceptors() const { return static_cast<std::uint32_t>(acceptors_.size()); }
  /// Network ends of acceptors and learners; the clients' follow.
  std::uint32_t node_ends() const {
    return static_cast<std::uint32_t>(acceptors_.size() + learners_.size());
  }
  /// Of nodes and clients.
  std::uint32_t ends() const { return node_ends() + clients(); }
  bool changes() const { return plan_.changes; }
  std::uint32_t stages() const { return stages_; }
  /// That of each replica which executes.
  const std::vector<std::uint32_t>& executing_stages() const { return executing_stages_; }
  /// Replicas, as nodes, that may lose their memory: another one of the same partitions never does.
  std::vector<std::uint32_t> returning_nodes() const;
  std::uint32_t nodes() const { return nodes_; }
  std::uint32_t replicas() const { return static_cast<std::uint32_t>(learners_.size()); }
  /// The newest that anybody acts under.
  const consensus::Configuration& members() const;
  const AcceptorMachine& acceptor(std::uint32_t index) const { return acceptors_[index]; }
  const LearnerMachine& learner(std::uint32_t index) const { return learners_[index]; }
  /// The observer outlives the last turn of the cluster.
  void add_observer(NetworkObserver& observer) { observers_.push_back(&observer); }
  ProtocolChecker& checker() { return checker_; }
  dataplane::Registry& registry() { return registry_; }
  std::uint64_t raw_retransmitted() const;

 private:
  std::uint32_t clients() const {
    return static_cast<std::uint32_t>(clients_.size() + raw_clients_.size());
  }
  /// Polls now and then what the operator is to do.
  class Operator final : public dataplane::Stage {
   public:
    Operator(Cluster& cluster, Rng rng) : cluster_(cluster), rng_(rng) {}
    dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
    const char* name() const override { return "operator"; }

   private:
    Cluster& cluster_;
    Rng rng_;
    Nanos next_ = 0;
  };

  bool member_of(const consensus::Configuration& members, std::uint32_t acceptor) const;
  std::size_t whole_members(const consensus::Configuration& members, std::uint32_t without) const;
  bool joins(const AcceptorMachine& machine) const;
  bool majority_without(std::uint32_t acceptor) const;
  bool can_spare(const consensus::Configuration& members, consensus::NodeId acceptor) const;
  std::optional<consensus::Change> wanted_change(const Fault& fault,
                                                 const consensus::Configuration& members);
  bool in_vain(const consensus::Configuration& members) const;
  void operate(Rng& rng, Nanos now);
  void move_partition(Rng& rng, Nanos now);
  void merge_groups(Rng& rng, Nanos now);
  bool loses_replies_first(Nanos at, Nanos& ask_at, Nanos now);
  /// What the learner is to hold in the end, as far as the members have got. Empty for a giver.
  consensus::PartitionMask last_held(std::size_t learner) const;
  bool partitions_settled() const;
  void stop_removed(const consensus::Configuration& members);
  void finish_change(const consensus::Configuration& members);
  void lose_source(const Fault& fault, consensus::NodeId asked, std::uint32_t asking);
  void add_bystanders();
  void add_acceptors();
  consensus::ReportError false_alarm(const std::string& node) const;
  consensus::AcceptorNodeOptions acceptor_options(std::uint32_t acceptor) const;
  std::uint32_t acceptor_buffers() const;
  std::uint32_t learner_buffers() const { return 2 * plan_.learner_window + 1'024; }
  void crash(std::uint32_t node, std::uint32_t frames_left);
  void bury_acceptor(std::uint32_t acceptor);
  void rejoin(std::uint32_t acceptor);
  bool whole(const AcceptorMachine& machine) const;
  bool left_behind(std::uint32_t learner) const;
  bool may_crash(std::uint32_t node) const;
  bool replaceable(std::size_t learner) const;
  bool may_lose(std::uint32_t acceptor) const;
  std::uint32_t newest_epoch() const;
  void add_platter(std::uint32_t acceptor, std::uint64_t incarnation = 0);
  bool open_log(std::uint32_t acceptor);
  void start_acceptor(std::uint32_t acceptor, consensus::AcceptorNodeOptions options);
  void restart(std::uint32_t node);
  void restart_acceptor(std::uint32_t acceptor);
  void restart_learner(std::uint32_t learner);
  void forget(const std::string& node);
  void add_learners();
  void start_learner(std::uint32_t learner, std::uint32_t node);
  recovery::RecoveryOptions recovery_options(std::uint32_t learner) const;
  std::optional<recovery::OpenedFile> open_checkpoints(std::uint32_t learner,
                                                       const recovery::StoreOptions& options);
  consensus::Instance held_on_disk(std::size_t learner) const;
  statemachine::EngineOptions engine_options(std::uint32_t learner, std::uint64_t epoch) const;
  struct Reference {
    std::uint64_t hash = 0;
    std::uint64_t services_hash = 0;
    std::vector<std::uint32_t> sessions;  // open, after each value
  };
  const Reference& reference(consensus::PartitionMask partitions);
  void check_sessions();
  void add_replica(std::uint32_t learner, const consensus::VersionSupport& support);
  void add_clients(const LoadPlan& load);
  SimClientOptions client_options(std::uint32_t index, const LoadPlan& load);
  void check_linearizable();
  void check_replies_kept();
  void check_states();
  std::string check_segments(Replica& replica);
  static void count_reuse(Replica& replica, std::map<std::string, std::uint64_t>& counters);
  void check_memory();
  void check_floor();
  void add_raw_clients(const LoadPlan& load);
  void set_links();
  std::unique_ptr<NodeTransport> attach(const Endpoint& endpoint, std::uint32_t buffers);
  std::unique_ptr<NodeTransport> transport_of(std::uint32_t end, std::uint32_t buffers);

  World& world_;
  ClusterPlan plan_;
  Rng rng_;
  Rng network_rng_;  // apart, so that the kind of network shifts nothing else in a seed
  std::unique_ptr<Intruder> intruder_;
  std::vector<NetworkObserver*> observers_;
  consensus::Configuration configuration_;
  ProtocolChecker checker_;
  dataplane::Registry registry_;
  std::vector<AcceptorMachine> acceptors_;
  std::vector<LearnerMachine> learners_;
  std::vector<ClientMachine> clients_;
  std::vector<RawMachine> raw_clients_;
  History history_;
  std::map<consensus::PartitionMask, Reference> references_;
  std::map<std::uint64_t, std::uint32_t> client_of_epoch_;
  std::map<std::string, std::uint64_t> counted_;
  TransferWatch transfers_;
  RollingUpgrade upgrade_;
  std::unique_ptr<SimTransport> foreign_transport_;
  std::unique_ptr<Foreigner> foreigner_;
  std::unique_ptr<Operator> operator_;
  std::deque<Fault> wanted_changes_;
  std::optional<consensus::Change> changing_;  // asked for, and not known to be made
  std::uint64_t comes_incarnation_ = 0;        // of whom it is to add, when it was asked for
  Nanos ask_at_ = 0;
  Nanos ask_move_at_ = 0;
  Nanos ask_merge_at_ = 0;
  bool healed_ = false;
  mutable consensus::Configuration members_;  // the newest that anybody acts under
  std::uint32_t stages_ = 0;
  std::vector<std::uint32_t> executing_stages_;
  std::uint32_t nodes_ = 0;
};

}  // namespace annulus::sim
