#include "tests/sim/cluster/testbed.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "dataplane/link/link_transport.h"
#include "node/assembly/log_file.h"
#include "node/assembly/role_options.h"
#include "node/simulation/world/worker_turns.h"
#include "recovery/log/acceptor_log.h"
#include "recovery/store/state_file.h"
#include "services/btree/btree.h"
#include "services/kv_service/kv_service.h"
#include "statemachine/execution/engine.h"

namespace annulus::sim {
namespace {

constexpr std::uint64_t kServiceBytes = std::uint64_t{512} << 20;
constexpr std::uint8_t kTreeService = kLoadService + 1;
constexpr Endpoint kRingGroup{0xe0000001, 7'000};
/// More than a node can hold on to, so that received packets never lack a buffer.
constexpr std::uint32_t kPacketBuffers = 1u << 20;

/// From an acceptor to the replica that it feeds, in hosts.
constexpr std::uint32_t kFeedDistance = Testbed::kLastReplica - Testbed::kSpare;

void tell_nobody(const std::string& /*text*/) {}

Endpoint host_endpoint(std::uint32_t host) { return {0x0a000001 + host, 7'000}; }

std::vector<Endpoint> other_acceptors(std::uint32_t host) {
  std::vector<Endpoint> others;
  for (std::uint32_t other = 0; other < Testbed::kFirstReplica; ++other) {
    if (other != host) others.push_back(host_endpoint(other));
  }
  return others;
}

tools::Services testbed_services(const TestbedOptions& options, std::uint64_t memory_bytes) {
  tools::Services services(kLoadService);
  services.push_back(std::make_unique<statemachine::kv::KvService>(
      statemachine::kv::KvOptions{kLoadService, memory_bytes}));
  if (options.has_btree) {
    services.push_back(std::make_unique<statemachine::btree::BtreeService>(
        statemachine::btree::BtreeOptions{kTreeService, memory_bytes}));
  }
  return services;
}

statemachine::ClientOptions default_client_options(const TestbedOptions& options,
                                                   std::uint64_t start) {
  auto routing = std::make_shared<statemachine::RoutingServices>();
  routing->by_id = testbed_services(options, 1U << 20U);
  return {.cluster = options.identity.cluster,
          .epoch = Rng(start).next(),
          .routing = std::move(routing)};
}

}  // namespace

struct Testbed::Host {
  std::unique_ptr<dataplane::Transport> transport;
  SimDisk* disk = nullptr;  // which its log or checkpoint file owns
  std::unique_ptr<tools::Node> node;
};
struct Testbed::Acceptor : Host {
  std::optional<consensus::FoundingNode> founding;             // in place of the node
  std::optional<consensus::FoundingCheckNode> founding_check;  // in place of the node
};
struct Testbed::Replica : Host {
  statemachine::Service* service = nullptr;  // The node owns it.
  // Both stages ask for turn after turn during a load, which takes seconds on a slow link.
  std::optional<WorkerTurns> node_turns;
  std::optional<WorkerTurns> engine_turns;
};
struct Testbed::Client : Host {
  std::optional<LoadClient> load;
  std::unique_ptr<dataplane::Stage> other;  // in its place
};

Testbed::Testbed(const TestbedOptions& options)
    : options_(options),
      world_(options.seed, kMtu - dataplane::kIpUdpHeaderBytes, World::Cores::kOwn),
      platters_(options.platters),
      clients_(options.clients) {
  const std::uint32_t hosts = kFirstReplica + std::max(options.replicas, 2U) + options.clients;
  cluster_.id = options.identity.cluster;
  if (options.log_blocks != 0) cluster_.durability = tools::Durability::kDisk;
  cluster_.group = kRingGroup;
  cluster_.dissemination = options.dissemination;
  for (std::uint32_t host = 0; host < hosts; ++host) {
    network().attach(host_endpoint(host));
    network().host(host) = {options.megabits_per_second, kQueueFrames, kQueueFrames, kQueueFrames};
    if (host < kFirstReplica) {
      cluster_.nodes.push_back(
          {tools::NodeKind::kAcceptor, host_id(host), name_of(host), host_endpoint(host)});
    }
  }
  for (const std::uint32_t host : replicas()) {
    const std::string name = "replica" + std::to_string(cluster_.count(tools::NodeKind::kReplica));
    cluster_.nodes.push_back({tools::NodeKind::kReplica, host_id(host), name, host_endpoint(host)});
    cluster_.nodes.back().standby = host + options.standbys >= hosts;
  }
  configuration_ = tools::ring_configuration(cluster_);
  links_.assign(std::size_t{hosts} * hosts, {.latency_min = options.round_trip / 2,
                                             .latency_max = options.round_trip / 2,
                                             .frames_max = HostQuality::kUnlimited});
  for (std::uint32_t far = hosts - options.standbys; far < hosts; ++far) {
    for (std::uint32_t near = 0; near < hosts - options.standbys; ++near) {
      for (LinkQuality* const link : {&links_[far * hosts + near], &links_[near * hosts + far]}) {
        link->latency_min = link->latency_max = options.standby_round_trip / 2;
        link->reorder_ppm = options.standby_reorder_ppm;
      }
    }
  }
  world_.set_base(links_);
  if (options.starts_empty) {
    for (std::uint32_t host = 0; host < hosts; ++host) network().kill(host, 0);
    return;
  }
  for (std::uint32_t host = 0; host < kFirstReplica; ++host) start_acceptor(host);
  for (const std::uint32_t host : replicas()) start_replica(host);
  for (const auto& [host, feed] : feeds_) {
    world_.add_ring(host, host + kFeedDistance, [&ring = feed] { return !ring.is_empty(); });
  }
  for (std::uint32_t i = 0; i < options.clients; ++i) start_client(kFirstClient + i, i);
  const auto ready = [&] {
    return std::ranges::all_of(clients_, [](const auto& client) { return client->load->ready(); });
  };
  if (options.platters.empty()) CHECK(run_until(ready, 5 * kSecond));
}

Testbed::~Testbed() = default;

std::vector<std::uint32_t> Testbed::replicas() const {
  std::vector<std::uint32_t> hosts;
  for (std::uint32_t host = kFirstReplica; hosts.size() < options_.replicas; ++host) {
    hosts.push_back(host < kFirstClient ? host : host + options_.clients);
  }
  return hosts;
}

std::vector<std::uint32_t> Testbed::nodes() const {
  std::vector<std::uint32_t> hosts = replicas();
  for (std::uint32_t host = 0; host < kFirstReplica; ++host) hosts.push_back(host);
  return hosts;
}

std::string Testbed::name_of(std::uint32_t host) const {
  if (host < kFirstReplica) return "acceptor" + std::to_string(host);
  const auto replica = std::ranges::find(cluster_.nodes, host_id(host), &tools::NodeConfig::id);
  return replica != cluster_.nodes.end() ? replica->name
                                         : "client" + std::to_string(host - kFirstClient);
}

consensus::NodeId Testbed::host_id(std::uint32_t host) const {
  return consensus::NodeId{
      host < kFirstReplica ? 1 + host : options_.identity.first_replica_id + host - kFirstReplica};
}

void Testbed::connect(std::uint32_t host, Host& machine) {
  machine.transport = std::make_unique<dataplane::LinkTransport>(
      network().transport_of(host, false, kPacketBuffers),
      dataplane::LinkOptions{.incarnation = ++starts_});
  const bool client = host >= kFirstClient && host < kFirstClient + options_.clients;
  if (!client) CHECK(machine.transport->join(kRingGroup).ok());
}

tools::NodeMachine Testbed::simulated_machine(std::uint32_t host, Host& machine,
                                              std::uint64_t disk_blocks) {
  tools::NodeMachine simulated{
      .clock = host < options_.clocks.size() ? options_.clocks[host] : &right_clock_,
      .disk_identity = 1 + 2 * files_replaced_[host],  // Identities are odd.
      .tell_of_log = tell_nobody,
      .epoch = starts_,
      .touches_memory = false,
      .adjust_acceptor = std::bind_front(&Testbed::adjust_acceptor, this),
      .adjust_replica = std::bind_front(&Testbed::adjust_replica, this, host)};
  if (options_.log_blocks == 0) return simulated;
  std::shared_ptr<Platter>& platter = platters_[host];
  if (platter == nullptr) {
    platter = std::make_shared<Platter>(disk_blocks, DiskQuality{}, world_.fork_rng());
  }
  auto disk = std::make_unique<SimDisk>(platter, world_, world_.failure(), [] {});
  machine.disk = disk.get();
  simulated.disk = std::move(disk);
  return simulated;
}

consensus::GroupFeed* Testbed::feed_of(std::uint32_t acceptor) {
  const bool has_feed = options_.has_feeds && acceptor != kCoordinator && acceptor <= kSpare;
  return has_feed ? &feeds_[acceptor] : nullptr;
}

void Testbed::adjust_acceptor(consensus::AcceptorNodeOptions& options) const {
  options.report = {};  // Scenarios provoke errors, and ask the nodes about them.
  // A new key of the configuration must not change the frames of recorded seeds.
  options.acceptor.fingerprint = options.coordinator.fingerprint = {};
  options.coordinator.founding_random = options_.starts_empty ? Rng(starts_).next() | 1U : 0;
  options.coordinator.founding_versions =
      consensus::Versions::at_level(options_.starts_empty ? founding_level_ : options_.level);
}

void Testbed::adjust_replica(std::uint32_t host, tools::ReplicaNodeOptions& options) {
  options.learner.report = {};
  options.deliveries_max = tools::learner_window(cluster_.limits);
  options.engine.speculates_by_trial = false;
  options.engine.stopwatch = nullptr;
  options.engine.limits = {};
  options.engine.session_idle = statemachine::EngineOptions{}.session_idle;
  options.engine.audit_period = options_.audit_period;
  options.recovery.store = options_.recovery.store;
  const auto derived = std::exchange(options.recovery.transfer, options_.recovery.transfer);
  options.recovery.transfer.chunk_bytes = derived.chunk_bytes;
  options.recovery.transfer.epoch = derived.epoch;
  options.recovery.transfer.is_standby = derived.is_standby;
  if (derived.is_standby) {
    options.recovery.transfer.probe_after = derived.probe_after;
    options.recovery.transfer.peer_silent = derived.peer_silent;
  }
  options.recovery.on_fallback = [this, host](recovery::StartFrom next) {
    world_.after_turn([this, host, next] {
      ++fallbacks_[host];
      stop_node(host);
      network().revive(host);
      start_replica(host, next);
      // A real process needs time to free the old replica and to open the file.
      const Nanos ready_at = now() + world_.fork_rng().between(1, 1'200) * kMillisecond;
      world_.plan({.kind = FaultKind::kPause, .start = now(), .end = ready_at, .a = host});
    });
  };
}

void Testbed::start_acceptor(std::uint32_t host, std::uint64_t incarnation) {
  Acceptor& machine = *(acceptors_[host] = std::make_unique<Acceptor>());
  connect(host, machine);
  const bool is_empty = platters_[host] == nullptr;
  tools::NodeSetup setup{.cluster = cluster_,
                         .ring = configuration_,
                         .node = cluster_.nodes[host],
                         .transport = *machine.transport,
                         .bootstrap = is_empty && incarnation == 0};
  if (consensus::GroupFeed* const feed = feed_of(host)) setup.feeds = {feed};
  auto simulated = simulated_machine(host, machine, recovery::kLogBlocksAt + options_.log_blocks);
  if (machine.disk != nullptr && is_empty && incarnation != 0) {
    const recovery::LogIdentity identity{cluster_.id, host_id(host),
                                         tools::initial_members_hash(configuration_)};
    CHECK(recovery::AcceptorLog::format(*machine.disk, identity, incarnation).ok());
  }
  machine.node = tools::make_node(setup, {}, std::move(simulated)).value();
  machine.node->add_counters(registry_);
  world_.add_stage(machine.node->acceptor(), host, host);
  if (machine.disk != nullptr) world_.set_disk(host);
}

void Testbed::start_replica(std::uint32_t host, recovery::StartFrom start) {
  Replica& machine = *(replicas_[host] = std::make_unique<Replica>());
  connect(host, machine);
  tools::NodeSetup setup{.cluster = cluster_,
                         .ring = configuration_,
                         .node = *cluster_.find(name_of(host)),
                         .transport = *machine.transport,
                         .process = {.recovery = options_.recovery.mode, .speculate_writes = "off"},
                         .start_from = start,
                         .founding = server_foundings_[host]};
  if (consensus::GroupFeed* const feed = feed_of(host - kFeedDistance)) setup.feeds = {feed};
  const auto services = [&] {
    tools::Services made = testbed_services(options_, kServiceBytes);
    machine.service = made[kLoadService].get();
    return made;
  };
  machine.node =
      tools::make_node(setup, services, simulated_machine(host, machine, 32'768)).value();
  machine.node->add_counters(registry_);
  const std::vector<dataplane::Stage*> stages = machine.node->stages();
  CHECK(stages.size() == 2);
  world_.add_stage(&machine.node_turns.emplace(world_, *stages[0], true, Rng(0)), host, host);
  world_.add_stage(&machine.engine_turns.emplace(world_, *stages[1], true, Rng(0)), host, kNoEnd);
  if (machine.disk != nullptr) world_.set_disk(host);
}

void Testbed::start_client(std::uint32_t host, std::uint32_t owner) {
  Client& machine = *(clients_[host - kFirstClient] = std::make_unique<Client>());
  connect(host, machine);
  machine.load.emplace(owner, default_client_options(options_, starts_), configuration_,
                       *machine.transport);
  machine.load->client().add_counters(registry_, name_of(host));
  world_.add_stage(&*machine.load, host, host);
}

LoadClient& Testbed::client(std::uint32_t index) { return *clients_[index]->load; }

void Testbed::start(std::uint32_t client, const Load& load) {
  clients_[client]->load->start(load, now());
  world_.wake(kFirstClient + client);
}

bool Testbed::run_until(const std::function<bool()>& done, Nanos limit) {
  return world_.run(done, now() + limit);
}

void Testbed::run_for(Nanos duration) {
  run_until([] { return false; }, duration);
}

void Testbed::set_loss(std::uint32_t loss_ppm) {
  for (LinkQuality& link : links_) link.loss_ppm = loss_ppm;
  world_.set_base(links_);
}

void Testbed::cut(std::uint32_t from, std::uint32_t to) {
  links_[from * network().ends() + to].cut = true;
  world_.set_base(links_);
}

void Testbed::mend_cuts() {
  for (LinkQuality& link : links_) link.cut = false;
  world_.set_base(links_);
}

void Testbed::bury(std::uint32_t host) {
  world_.crash(host, 0);
  world_.bury(host);
  registry_.remove(name_of(host));
}

void Testbed::stop_node(std::uint32_t host) {
  bury(host);
  Host& machine = host < kFirstReplica ? static_cast<Host&>(*acceptors_[host]) : *replicas_[host];
  if (machine.disk != nullptr) machine.disk->lose_power();
  acceptors_.erase(host);
  replicas_.erase(host);
}

void Testbed::start_node(std::uint32_t host, std::uint64_t incarnation) {
  network().revive(host);
  host < kFirstReplica ? start_acceptor(host, incarnation) : start_replica(host);
}

const consensus::Founding& Testbed::start_founding(std::uint32_t host,
                                                   consensus::FoundingOptions founding) {
  network().revive(host);
  Acceptor& machine = *(acceptors_[host] = std::make_unique<Acceptor>());
  connect(host, machine);
  founding.self = host_id(host);
  const consensus::FoundingNodeOptions options{
      {.cluster = options_.identity.cluster, .epoch = starts_}, founding, other_acceptors(host)};
  consensus::FoundingNode& node =
      machine.founding.emplace(options, configuration_, *machine.transport, now());
  world_.add_stage(&node, host, host);
  return node.founding();
}

const consensus::FoundingCheck& Testbed::start_founding_check(std::uint32_t host) {
  network().revive(host);
  Acceptor& machine = *(acceptors_[host] = std::make_unique<Acceptor>());
  connect(host, machine);
  const consensus::FoundingCheckNodeOptions options{
      .identity = {options_.identity.cluster, 0, host_id(host), starts_},
      .acceptors = other_acceptors(host)};
  consensus::FoundingCheckNode& node =
      machine.founding_check.emplace(options, configuration_, *machine.transport, now());
  world_.add_stage(&node, host, host);
  return node.check();
}

void Testbed::restart_client(std::uint32_t index) {
  const std::uint32_t host = kFirstClient + index;
  bury(host);
  clients_[index].reset();
  network().revive(host);
  start_client(host, static_cast<std::uint32_t>(starts_));
}

void Testbed::replace_client(std::uint32_t index, const MakeClient& make) {
  const std::uint32_t host = kFirstClient + index;
  bury(host);
  clients_[index] = std::make_unique<Client>();
  network().revive(host);
  Client& machine = *clients_[index];
  connect(host, machine);
  machine.other =
      make(default_client_options(options_, starts_), configuration_, *machine.transport);
  world_.add_stage(machine.other.get(), host, host);
}

bool Testbed::holds_state(std::uint32_t host) const {
  return learner(host).current() && replicas_.at(host)->node->worker()->storage().phase ==
                                        statemachine::StorageLink::Phase::kRunning;
}

recovery::Catalog Testbed::stored_root(std::uint32_t host) {
  statemachine::Engine& engine = *replicas_.at(host)->node->worker();
  // Opening a file without a root would change the engine.
  if (counter(host, "checkpoint", "held_instance") == 0)
    return recovery::Catalog(engine.storage().units.count());
  auto disk = std::make_unique<SimDisk>(platters_[host], world_, world_.failure(), [] {});
  return recovery::open_state_file(std::move(disk), {options_.identity.cluster, host_id(host)},
                                   options_.recovery.store, engine)
      .value()
      .catalog;
}

consensus::AcceptorNode& Testbed::acceptor(std::uint32_t host) const {
  return *acceptors_.at(host)->node->acceptor();
}

const consensus::LearnerNode& Testbed::learner(std::uint32_t host) const {
  return *replicas_.at(host)->node->learner();
}

statemachine::Service& Testbed::service(std::uint32_t host) { return *replicas_.at(host)->service; }

std::uint64_t Testbed::state_hash(std::uint32_t host) {
  statemachine::Engine& engine = *replicas_.at(host)->node->worker();
  const std::uint64_t ticket = engine.ask_state_hashes();
  world_.wake(host);
  statemachine::StateHashes hashes;
  if (!run_until([&] { return engine.state_hashes(ticket, hashes); }, kSecond)) {
    world_.failure().set(name_of(host) + " does not tell the hashes of its state");
  }
  return hashes.recomputed;
}

std::uint64_t Testbed::counter(std::uint32_t host, const std::string& stage,
                               const std::string& name) {
  for (const dataplane::Registry::Group& group : registry_.groups()) {
    if (group.node != name_of(host) || group.stage != stage) continue;
    for (std::size_t i = 0; i < group.values.size(); ++i) {
      if (name == group.names[i]) return group.values[i].get();
    }
  }
  CHECK(false);
}

std::string Testbed::describe_counters() {
  std::string text = "network:";
  for (std::size_t i = 0; i < static_cast<std::size_t>(NetworkEvent::kCount); ++i) {
    const auto event = static_cast<NetworkEvent>(i);
    if (network().count(event) == 0) continue;
    text += std::string(" ") + to_string(event) + "=" + std::to_string(network().count(event));
  }
  for (const dataplane::Registry::Group& group : registry_.groups()) {
    std::string line;
    for (std::size_t i = 0; i < group.values.size(); ++i) {
      if (group.values[i].get() == 0) continue;
      line += std::string(" ") + group.names[i] + "=" + std::to_string(group.values[i].get());
    }
    if (!line.empty()) text += "\n" + group.node + "." + group.stage + ":" + line;
  }
  return text + "\n";
}

}  // namespace annulus::sim
