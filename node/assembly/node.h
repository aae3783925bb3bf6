// The composition root: configuration -> stages of a node -> core loops on threads. Nothing else in
// the tree starts threads for stages, so the simulator runs the same stages on one.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "consensus/learner/local_reads.h"
#include "consensus/learner/local_replies.h"
#include "consensus/ring.h"
#include "consensus/stages/acceptor_node.h"
#include "consensus/stages/learner_node.h"
#include "dataplane/background/memory_releaser.h"
#include "dataplane/background/page_toucher.h"
#include "dataplane/core_loop.h"
#include "dataplane/core_map.h"
#include "dataplane/counters.h"
#include "dataplane/stage.h"
#include "dataplane/transport.h"
#include "node/assembly/client_options.h"
#include "node/config.h"
#include "node/services.h"
#include "recovery/disk.h"
#include "recovery/loader/start_from.h"
#include "statemachine/client.h"
#include "statemachine/execution/engine.h"

namespace annulus::tools {

/// What a node is made from. All of it outlives the node.
struct NodeSetup {
  const ClusterConfig& cluster;
  const consensus::Configuration& ring;  // lists a replica under node.id
  const NodeConfig& node;
  dataplane::Transport& transport;
  /// Acceptors: this is the bootstrap of a new cluster. Otherwise an acceptor of a memory cluster
  /// has lost its votes and asks to be admitted anew, and one of a disk cluster reads them from its
  /// log.
  bool bootstrap = false;
  /// Acceptors of a disk cluster: without a log, this is one that asks to be admitted.
  bool join = false;
  /// Replicas: how many execute at a time; see workers_of().
  std::uint32_t workers = 1;
  ProcessConfig process = {};
  /// Tells the others by which settings this node runs; null where all nodes are of one process.
  consensus::VersionHandshake* handshake = nullptr;
  /// Acceptors of a disk cluster: `ring` has the present members in the place of the initial
  /// members.
  bool initial_members_unknown = false;
  /// By service id, from 1. If it is empty, the program's offered services say which they have.
  std::vector<ServiceVersions> service_versions = {};
  /// Replicas: what Node::fallback() of the predecessor has returned, if there was one.
  recovery::StartFrom start_from = recovery::StartFrom::kBestRoot;
  /// Replicas without a disk: the directory of the backup that they begin with, if there is one.
  std::string restore = {};
  /// An acceptor has one for each replica of its process, and such a replica has its own.
  std::vector<consensus::GroupFeed*> feeds = {};
  /// A proxy has one further thread for each of these.
  std::vector<dataplane::Transport*> thread_transports = {};
  /// Replicas: the reply rings from their workers to the proxies of their process, or null.
  consensus::LocalReplies* local_replies = nullptr;
  /// A proxy has one for each replica of its process, and such a replica has its own.
  std::vector<consensus::LocalReads*> local_reads = {};
  /// Replicas: see consensus::LearnerNodeOptions.
  consensus::FoundingId founding = consensus::kNoFounding;
};

struct ReplicaNodeOptions;

/// What an acceptor or a replica takes from its machine besides the network. The defaults stand for
/// the real machine. A proxy uses only the clock, because it stores nothing.
struct NodeMachine {
  const consensus::HostClock* clock = &consensus::system_host_clock();  // It outlives the node.
  /// Holds the log or the checkpoints of a node without a directory. A bootstrap formats the log.
  std::unique_ptr<recovery::Disk> disk = {};
  /// Stands for the file_identity() of the log on `disk`, or is 0.
  std::uint64_t disk_identity = 0;
  /// Receives the warnings of the log on `disk`. If it is null, they go to stderr.
  void (*tell_of_log)(const std::string& text) = nullptr;
  /// Names this start, and grows with each. If it is 0, the real time or a random number does.
  std::uint64_t epoch = 0;
  bool touches_memory = true;  // Page faults take no simulated time, so simulators turn this off.
  /// These may change the derived options, to values that no configuration can express.
  std::function<void(consensus::AcceptorNodeOptions&)> adjust_acceptor = {};
  std::function<void(ReplicaNodeOptions&)> adjust_replica = {};
};

/// The stages of one node, without threads.
class Node {
 public:
  virtual ~Node() = default;
  const std::string& name() const { return name_; }
  /// In polling order.
  virtual std::vector<dataplane::Stage*> stages() = 0;
  virtual void add_counters(dataplane::Registry& registry) = 0;
  /// Starts the thread that reports a replica's slow commands. `registry` outlives the node.
  virtual Status start_watching(dataplane::Registry& /*registry*/) { return {}; }
  /// It has stopped for good and says nothing any more, because its log has failed or because it
  /// holds another history than the cluster. It has printed why.
  virtual bool failed() const { return false; }
  /// Any thread. If this is set, the replica needs an earlier state than it has had. Its owner must
  /// replace it by a new node that starts from there.
  virtual std::optional<recovery::StartFrom> fallback() const { return {}; }
  /// Any thread. Whether it is a proxy whose cluster has been founded anew. Its owner must replace
  /// it by a new node.
  virtual bool has_outlived_cluster() const { return false; }
  /// Lets a successor open a replica's files while this one still exists. It must not be polled any
  /// more, and counts as failed.
  virtual void close_files() {}
  /// Makes a proxy finish its commands and close its connections, a coordinator hand over, and a
  /// replica write images of the program's own services. It must still be polled.
  virtual void begin_stop() {}
  virtual bool is_drained() const { return true; }
  /// It grows while a replica writes those images, which takes time in proportion to their size.
  virtual std::uint64_t drain_progress() const { return 0; }
  /// Whether it is a proxy to which its own Sentinel sends the clients.
  virtual bool is_master() const { return false; }
  /// Its place among the members. One that is removed takes no part any more.
  virtual consensus::Standing standing() const { return consensus::Standing::kMember; }
  /// The members as a replica last heard of them; null of others. Only while it is not polled.
  virtual const consensus::Configuration* members() const { return nullptr; }
  /// The execution engine of a replica, null of others.
  virtual statemachine::Engine* worker() { return nullptr; }
  /// The network stage of a replica, null of others.
  virtual const consensus::LearnerNode* learner() const { return nullptr; }
  /// The stage of an acceptor, null of others.
  virtual consensus::AcceptorNode* acceptor() { return nullptr; }

 protected:
  explicit Node(std::string name) : name_(std::move(name)) {}

 private:
  std::string name_;
};

/// How many workers a replica has: one for each CPU that [cores] names for them, if the execution
/// mode has use for more than one.
std::uint32_t workers_of(const ProcessConfig& process, const NodeConfig& node);

/// `services` is called for replicas only. Fails when a proxy cannot listen, or a log not be
/// opened.
Result<std::unique_ptr<Node>> make_node(const NodeSetup& setup, const ServiceFactory& services,
                                        NodeMachine machine = {});

/// Registers what a client counts.
void add_client_counters(dataplane::Registry& registry, const std::string& node,
                         const statemachine::Client& client);

/// Memory of a node by pools and tables, each with its reason. `threads` are the workers of a
/// replica, or the threads of a proxy.
std::string memory_plan(const ClusterConfig& cluster, const NodeConfig& node,
                        std::uint32_t threads = 1);

/// Stages on threads, one thread a CPU.
class Cores {
 public:
  struct Entry {
    std::string node;
    dataplane::Stage* stage;
  };
  static std::vector<Entry> entries(const std::vector<std::unique_ptr<Node>>& nodes);

  /// Places the stages by the [cores] table and the machine; starts nothing yet.
  static Result<std::unique_ptr<Cores>> plan(std::vector<Entry> entries,
                                             const ProcessConfig& process,
                                             const dataplane::Host& host);
  /// Places the stages that these nodes will have. Each node is attached once it has been made.
  /// The stages of their transports are polled from the start. They are taken from
  /// `transport_stages`, by their names and those of their nodes.
  static Result<std::unique_ptr<Cores>> plan_nodes(const std::vector<NodeConfig>& nodes,
                                                   const ProcessConfig& process,
                                                   const dataplane::Host& host,
                                                   const std::vector<Entry>& transport_stages = {});
  Cores(const Cores&) = delete;
  Cores& operator=(const Cores&) = delete;
  ~Cores();

  /// The plan, a line a core.
  const std::string& text() const { return text_; }
  bool has_cpu_for_each_stage() const;
  void add_counters(dataplane::Registry& registry);
  /// Adds again what the registry has lost with the counters of a node: where its stages run.
  void restore_counters(dataplane::Registry& registry, const std::string& node);
  void remove_counters(dataplane::Registry& registry);
  /// If a thread cannot be started, none is left running.
  Status start();
  /// Waits until every loop has ended its turn. The stages may then be destroyed.
  void stop();

  /// Has the node's stages polled on the cores that plan_nodes() chose for them, from their next
  /// turns on.
  void attach(Node& node) { attach(node.name(), node.stages()); }
  void attach(const std::string& node, const std::vector<dataplane::Stage*>& stages);
  /// Returns when no core polls the node's stages any more. The other nodes keep running.
  void detach(const std::string& node);
  /// The attached stages of each core, for a caller that polls them itself and never calls start().
  std::vector<std::vector<dataplane::Stage*>> stages_by_core() const;

 private:
  class Core;
  Cores();
  static Result<std::unique_ptr<Cores>> place(const std::vector<dataplane::Placement>& placements,
                                              const std::vector<dataplane::Stage*>& stages,
                                              const ProcessConfig& process,
                                              const dataplane::Host& host);

  dataplane::TscClock clock_;
  std::vector<std::unique_ptr<Core>> cores_;
  std::optional<dataplane::PageToucher> page_toucher_;        // while the cores run
  std::optional<dataplane::MemoryReleaser> memory_releaser_;  // while the cores run
  std::string text_;
  /// Set with idle backoff: the directory that the cluster's processes share, or "" in a single
  /// process.
  std::optional<std::string> activity_directory_;
};

/// Moves the threads of a process that is about to run these nodes to the CPUs that their stages
/// leave free, and makes it prefer the memory of their NUMA node. Later threads inherit both, and
/// this_host() sees only those CPUs afterwards. A failure costs only speed. It does nothing if the
/// stages cannot be placed, which Cores::plan_nodes() reports.
Status settle_process(const std::vector<NodeConfig>& nodes, const ProcessConfig& process,
                      const dataplane::Host& host);

/// The plan of a process that runs only `node` on `host`.
Result<std::string> core_plan_text(const ProcessConfig& process, const NodeConfig& node,
                                   const dataplane::Host& host);

}  // namespace annulus::tools
