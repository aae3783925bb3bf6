// A simulated cluster whose nodes make_node() assembles: three acceptors, some replicas and some
// clients, each on a host of its own with a core for every stage. Only the network limits it.
// Nothing is checked here but the replies; throughput_test.cc and incidents.cc use it.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "consensus/stages/founding_check_node.h"
#include "consensus/stages/founding_node.h"
#include "node/assembly/node.h"
#include "node/simulation/world/disk.h"
#include "node/simulation/world/host_clock.h"
#include "node/simulation/world/world.h"
#include "recovery/recovery_roles.h"
#include "statemachine/service.h"
#include "statemachine/storage/state_auditor.h"
#include "tests/sim/workloads/load_client.h"

namespace annulus::sim {

/// Whose disks they are. A testbed that starts on the disks of a real cluster needs that one's.
struct TestbedIdentity {
  std::uint64_t cluster = 0x7e57bed;
  std::uint32_t first_replica_id = 4;
};

struct TestbedOptions {
  std::uint32_t clients = 4;
  std::uint32_t megabits_per_second = 10'000;
  consensus::Dissemination dissemination = consensus::Dissemination::kMulticast;
  Nanos round_trip = 10 * kMicrosecond;  // between any two hosts, without the time on the cables
  std::uint32_t replicas = 2;            // Those beyond two have the hosts after the clients'.
  std::uint32_t log_blocks = 0;          // of each acceptor's log; 0: no node has a disk
  Nanos audit_period = statemachine::kAuditPeriod;
  std::uint64_t seed = 1;
  bool has_btree = false;  // beside the key-value store
  bool has_feeds = false;  // from acceptors 1 and 2 to the first two replicas
  /// Its `mode`, `store` and `transfer` replace those of production.
  recovery::RecoveryOptions recovery = {.store = {.tell = [](const std::string&) {}}};
  TestbedIdentity identity = {};
  /// What the nodes start with, by host. If there are any, the constructor gives no node a turn.
  std::map<std::uint32_t, std::shared_ptr<Platter>> platters = {};
  /// The constructor starts no node, and the cluster will be created at the newest feature level.
  bool starts_empty = false;
  /// The clocks of the acceptors' machines, by host. They outlive the testbed.
  std::vector<const consensus::HostClock*> clocks = {};
  std::uint16_t level = consensus::kOldestServedLevel;  // unless it `starts_empty`
  /// The last so many replicas are standbys, at a site of their own.
  std::uint32_t standbys = 0;
  Nanos standby_round_trip = 0;
  std::uint32_t standby_reorder_ppm = 0;  // of the packets between the sites
};

/// This is one class because it owns every host, and its methods only start, stop or show one.
class Testbed {
 public:
  static constexpr std::uint32_t kMtu = 1'500;
  static constexpr std::uint32_t kQueueFrames = 128;
  // Hosts by number. Acceptor 1 votes with the coordinator.
  static constexpr std::uint32_t kCoordinator = 0;
  static constexpr std::uint32_t kSpare = 2;
  static constexpr std::uint32_t kFirstReplica = 3;
  static constexpr std::uint32_t kLastReplica = 4;
  static constexpr std::uint32_t kFirstClient = 5;

  /// Returns with a coordinator elected and every client's sessions open.
  explicit Testbed(const TestbedOptions& options);
  ~Testbed();

  void start(std::uint32_t client, const Load& load);
  void run_for(Nanos duration);
  /// Returns whether `done` said so within `limit`.
  bool run_until(const std::function<bool()>& done, Nanos limit);

  /// Loses this share of all packets on every link, whatever they carry.
  void set_loss(std::uint32_t loss_ppm);
  /// Loses everything that one host sends to another.
  void cut(std::uint32_t from, std::uint32_t to);
  void mend_cuts();
  void crash(std::uint32_t host) { world_.crash(host, 0); }
  /// Cuts the power of an acceptor or a replica, which may have crashed before.
  void stop_node(std::uint32_t host);
  /// Starts a stopped node with what its disk holds. An acceptor without a log asks to be admitted
  /// if it gets an `incarnation`.
  void start_node(std::uint32_t host, std::uint64_t incarnation = 0);
  /// Runs a FoundingNode in place of a stopped acceptor, until stop_node().
  const consensus::Founding& start_founding(std::uint32_t host,
                                            consensus::FoundingOptions founding);
  /// Runs a FoundingCheckNode in place of a stopped acceptor, until stop_node().
  const consensus::FoundingCheck& start_founding_check(std::uint32_t host);
  /// With `starts_empty`, the acceptors that start from now on create a cluster at this level.
  void set_founding_level(std::uint16_t level) { founding_level_ = level; }
  /// Sets LearnerNodeOptions::founding for the next starts of a replica.
  void set_server_founding(std::uint32_t host, consensus::FoundingId founding) {
    server_foundings_[host] = founding;
  }
  void restart_replica(std::uint32_t host) {
    stop_node(host);
    start_node(host);
  }
  /// Replaces a client by a new one, which has keys of its own.
  void restart_client(std::uint32_t index);
  using MakeClient = std::function<std::unique_ptr<dataplane::Stage>(
      const statemachine::ClientOptions&, const consensus::Configuration&, dataplane::Transport&)>;
  /// Replaces a client by one of another kind, for which client() must not be called.
  void replace_client(std::uint32_t index, const MakeClient& make);
  /// Gives the host a turn, because it was given something to do.
  void wake(std::uint32_t host) { world_.wake(host); }
  /// Whether the replica has all of its state and executes what is decided.
  bool holds_state(std::uint32_t host) const;
  /// How often the replica has asked to be constructed again.
  std::uint32_t fallbacks(std::uint32_t host) { return fallbacks_[host]; }
  /// The newest root on a running replica's disk.
  recovery::Catalog stored_root(std::uint32_t host);

  Nanos now() const { return world_.now(); }
  World& world() { return world_; }
  SimNetwork& network() { return world_.network(); }
  LoadClient& client(std::uint32_t index);
  std::uint32_t clients() const { return static_cast<std::uint32_t>(clients_.size()); }
  /// The hosts of the replicas, and those of all acceptors and replicas.
  std::vector<std::uint32_t> replicas() const;
  std::vector<std::uint32_t> nodes() const;
  /// An acceptor's log, or a replica's checkpoints. If it is null, the node starts with an empty
  /// one.
  std::shared_ptr<Platter>& platter(std::uint32_t host) { return platters_[host]; }
  /// Makes a stopped acceptor find its log in another file than before.
  void move_to_new_file(std::uint32_t host) { ++files_replaced_[host]; }
  consensus::AcceptorNode& acceptor(std::uint32_t host) const;
  const consensus::LearnerNode& learner(std::uint32_t host) const;
  statemachine::Service& service(std::uint32_t host);
  /// The hash of a replica's state, recomputed from its bytes.
  std::uint64_t state_hash(std::uint32_t host);
  std::uint64_t counter(std::uint32_t host, const std::string& stage, const std::string& name);
  /// What the simulated disks and the network have found wrong, or "".
  std::string failure() { return world_.failure().what(); }
  /// All counters that are not zero, a line for each group.
  std::string describe_counters();

 private:
  struct Host;
  struct Acceptor;
  struct Replica;
  struct Client;

  std::string name_of(std::uint32_t host) const;
  consensus::NodeId host_id(std::uint32_t host) const;
  void connect(std::uint32_t host, Host& machine);
  void start_acceptor(std::uint32_t host, std::uint64_t incarnation = 0);
  void start_replica(std::uint32_t host, recovery::StartFrom start = {});
  void start_client(std::uint32_t host, std::uint32_t owner);
  tools::NodeMachine simulated_machine(std::uint32_t host, Host& machine,
                                       std::uint64_t disk_blocks);
  void adjust_acceptor(consensus::AcceptorNodeOptions& options) const;
  void adjust_replica(std::uint32_t host, tools::ReplicaNodeOptions& options);
  void bury(std::uint32_t host);
  consensus::GroupFeed* feed_of(std::uint32_t acceptor);

  const TestbedOptions options_;
  World world_;
  SimHostClock right_clock_{[this] { return now(); }};
  tools::ClusterConfig cluster_;
  consensus::Configuration configuration_;
  dataplane::Registry registry_;
  std::vector<LinkQuality> links_;  // by sender, then by receiver
  std::uint64_t starts_ = 0;        // of nodes and clients, which take their epochs from it
  std::map<std::uint32_t, consensus::GroupFeed> feeds_;         // by acceptor
  std::map<std::uint32_t, std::shared_ptr<Platter>> platters_;  // These three are by host.
  std::map<std::uint32_t, std::unique_ptr<Acceptor>> acceptors_;
  std::map<std::uint32_t, std::unique_ptr<Replica>> replicas_;
  std::map<std::uint32_t, std::uint32_t> fallbacks_;                 // by host
  std::map<std::uint32_t, consensus::FoundingId> server_foundings_;  // by host
  std::map<std::uint32_t, std::uint64_t> files_replaced_;            // by host
  std::uint16_t founding_level_ = consensus::kNewestLevel;
  std::vector<std::unique_ptr<Client>> clients_;
};

}  // namespace annulus::sim
