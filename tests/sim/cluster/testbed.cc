#include "tests/sim/cluster/testbed.h"

#include <algorithm>
#include <optional>

#include "dataplane/link/link_transport.h"
#include "node/config.h"
#include "node/simulation/world/worker_turns.h"
#include "recovery/log/acceptor_log.h"
#include "recovery/recovery_roles.h"
#include "recovery/store/state_file.h"
#include "services/btree/btree.h"
#include "services/kv/kv.h"
#include "statemachine/execution/engine.h"

namespace annulus::sim {
namespace {

// The options below are those that node/assembly/node.cc derives from a default configuration.
constexpr tools::Limits kLimits;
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

consensus::AcceptorNodeOptions default_acceptor_options(std::uint32_t frame_bytes) {
  consensus::AcceptorNodeOptions options;
  options.value_bytes_max = kLimits.value_bytes;
  options.acceptor.retain = kLimits.retain;
  options.acceptor.retain_bytes = std::uint64_t{kLimits.retain_mb} << 20;
  options.acceptor.undecided_bytes = std::uint64_t{kLimits.window} * kLimits.value_bytes;
  options.acceptor.fragment_bytes = consensus::fragment_bytes(frame_bytes);
  options.coordinator.window = kLimits.window;
  options.coordinator.learner_window = tools::learner_window(kLimits);
  options.coordinator.fragment_bytes = options.acceptor.fragment_bytes;
  return options;
}

consensus::LearnerNodeOptions default_learner_options() {
  consensus::LearnerNodeOptions options;
  options.value_bytes_max = kLimits.value_bytes;
  options.learner.window = tools::learner_window(kLimits);
  return options;
}

recovery::RecoveryOptions with_transfer_sizes(recovery::RecoveryOptions options,
                                              std::uint32_t frame_bytes) {
  options.transfer.chunk_bytes = consensus::fragment_bytes(frame_bytes);
  options.transfer.value_bytes_max = kLimits.value_bytes;
  return options;
}

statemachine::EngineOptions default_engine_options(std::uint32_t frame_bytes) {
  statemachine::EngineOptions options;
  options.speculate = statemachine::Speculate::kReads;
  options.sessions.sessions_max = kLimits.sessions;
  options.sessions.segments_max = kLimits.session_memory_mb;
  options.replies.frame_bytes_max = frame_bytes;
  return options;
}

statemachine::ClientOptions default_client_options(const TestbedOptions& options,
                                                   std::uint64_t start) {
  auto routing = std::make_shared<statemachine::RoutingServices>();
  routing->by_id.resize(kLoadService + 1);
  routing->by_id[kLoadService] = std::make_unique<statemachine::kv::KvService>(
      statemachine::kv::KvOptions{kLoadService, 1U << 20U});
  if (options.has_btree) {
    routing->by_id.push_back(std::make_unique<statemachine::btree::BtreeService>(
        statemachine::btree::BtreeOptions{kTreeService, 1U << 20U}));
  }
  return {.cluster = options.identity.cluster,
          .epoch = Rng(start).next(),
          .routing = std::move(routing)};
}

}  // namespace

struct Testbed::Host {
  std::unique_ptr<dataplane::Transport> transport;
  SimDisk* disk = nullptr;  // which its log or checkpoint file owns
};
struct Testbed::Acceptor : Host {
  std::unique_ptr<recovery::AcceptorLog> log;
  std::optional<consensus::AcceptorNode> node;
  std::optional<consensus::FoundingNode> founding;             // in its place
  std::optional<consensus::FoundingCheckNode> founding_check;  // in its place
};
struct Testbed::Replica : Host {
  statemachine::kv::KvService service{{kLoadService, kServiceBytes}};
  std::optional<statemachine::btree::BtreeService> btree;
  consensus::StateExchange state;
  dataplane::SpscRing<consensus::Delivery> deliveries{tools::learner_window(kLimits)};
  consensus::ReplyRings replies{1'024};
  dataplane::SpscRing<consensus::Proposal> proposals{4};
  std::optional<statemachine::Engine> engine;
  std::optional<consensus::LearnerNode> node;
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
  configuration_.group = kRingGroup;
  configuration_.dissemination = options.dissemination;
  for (std::uint32_t host = 0; host < hosts; ++host) {
    network().attach(host_endpoint(host));
    network().host(host) = {options.megabits_per_second, kQueueFrames, kQueueFrames, kQueueFrames};
    if (host < kFirstReplica) {
      configuration_.acceptors.push_back({host_id(host), host_endpoint(host)});
    }
  }
  for (const std::uint32_t host : replicas()) {
    configuration_.learners.push_back({host_id(host), host_endpoint(host)});
  }
  links_.assign(std::size_t{hosts} * hosts, {.latency_min = options.round_trip / 2,
                                             .latency_max = options.round_trip / 2,
                                             .frames_max = HostQuality::kUnlimited});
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
  const auto replica = configuration_.learner_index(host_id(host));
  return replica ? "replica" + std::to_string(*replica)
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

std::unique_ptr<SimDisk> Testbed::open_disk(Host& machine, std::shared_ptr<Platter>& platter,
                                            std::uint64_t blocks) {
  if (platter == nullptr) {
    platter = std::make_shared<Platter>(blocks, DiskQuality{}, world_.fork_rng());
  }
  auto disk = std::make_unique<SimDisk>(platter, world_, world_.failure(), [] {});
  machine.disk = disk.get();
  return disk;
}

consensus::GroupFeed* Testbed::feed_of(std::uint32_t acceptor) {
  const bool has_feed = options_.has_feeds && acceptor != kCoordinator && acceptor <= kSpare;
  return has_feed ? &feeds_[acceptor] : nullptr;
}

void Testbed::start_acceptor(std::uint32_t host, std::uint64_t incarnation) {
  Acceptor& machine = *(acceptors_[host] = std::make_unique<Acceptor>());
  connect(host, machine);
  auto options = default_acceptor_options(machine.transport->frame_bytes_max());
  options.identity = {options_.identity.cluster, 0, host_id(host), starts_};
  const bool bootstrap = platters_[host] == nullptr;
  options.coordinate = host == kCoordinator && bootstrap && incarnation == 0;
  if (options_.starts_empty) {
    options.coordinator.founding_versions = consensus::Versions::at_level(founding_level_);
    options.coordinator.founding_random = Rng(starts_).next() | 1U;
  }
  options.clock = host < options_.clocks.size() ? options_.clocks[host] : &right_clock_;
  if (options_.has_feeds) {
    options.coordinator.founding_versions =
        consensus::Versions::at_level(consensus::kGroupFeedLevel);
  }
  if (consensus::GroupFeed* const feed = feed_of(host)) options.feeds = {feed};
  if (options_.log_blocks != 0) {
    const recovery::LogIdentity identity{options_.identity.cluster, host_id(host),
                                         options_.identity.members};
    auto disk = open_disk(machine, platters_[host], recovery::kLogBlocksAt + options_.log_blocks);
    if (bootstrap) CHECK(recovery::AcceptorLog::format(*disk, identity, incarnation).ok());
    machine.log = recovery::AcceptorLog::open(std::move(disk), identity,
                                              {.value_bytes_max = kLimits.value_bytes,
                                               .keeps_max = kLimits.retain,
                                               .undecided_max = kLimits.window,
                                               .tell = tell_nobody})
                      .value();
    options.identity.epoch = machine.log->epoch();
  }
  machine.node.emplace(options, configuration_, *machine.transport, machine.log.get());
  machine.node->add_counters(registry_, name_of(host));
  world_.add_stage(&*machine.node, host, host);
  if (machine.log != nullptr) world_.set_disk(host);
}

void Testbed::start_replica(std::uint32_t host, recovery::StartFrom start) {
  Replica& machine = *(replicas_[host] = std::make_unique<Replica>());
  connect(host, machine);
  auto engine = default_engine_options(machine.transport->frame_bytes_max());
  engine.node = host_id(host);
  engine.epoch = starts_;
  engine.replies.replica =
      static_cast<std::uint16_t>(configuration_.learner_index(host_id(host)).value_or(0));
  engine.audit_period = options_.audit_period;
  std::vector<statemachine::Service*> services{nullptr, &machine.service};
  if (options_.has_btree) {
    services.push_back(
        &machine.btree.emplace(statemachine::btree::BtreeOptions{kTreeService, kServiceBytes}));
  }
  machine.engine.emplace(engine, services,
                         statemachine::Engine::Rings{machine.deliveries, machine.replies,
                                                     machine.proposals, &machine.state});
  auto recovery = with_transfer_sizes(options_.recovery, machine.transport->frame_bytes_max());
  recovery.transfer.epoch = starts_;
  recovery.start_from = start;
  recovery.on_fallback = [this, host](recovery::StartFrom next) {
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
  std::optional<recovery::OpenedFile> file;
  if (options_.log_blocks != 0) {
    file = recovery::open_state_file(open_disk(machine, platters_[host], 32'768),
                                     {options_.identity.cluster, host_id(host)}, recovery.store,
                                     *machine.engine)
               .value();
  }
  auto learner = default_learner_options();
  learner.feed = feed_of(host - kFeedDistance);
  learner.founding = server_foundings_[host];
  learner.durable = options_.log_blocks != 0;
  learner.identity = {options_.identity.cluster, 0, host_id(host), starts_};
  machine.node.emplace(
      learner, configuration_, *machine.transport,
      consensus::LearnerNode::Rings{
          machine.deliveries, machine.replies, machine.proposals, &machine.state,
          recovery::recovery_roles(machine.engine->storage(), std::move(file), recovery),
          &machine.engine->wants_proposed()});
  machine.node->add_counters(registry_, name_of(host));
  machine.engine->add_counters(registry_, name_of(host));
  world_.add_stage(&machine.node_turns.emplace(world_, *machine.node, true, Rng(0)), host, host);
  world_.add_stage(&machine.engine_turns.emplace(world_, *machine.engine, true, Rng(0)), host,
                   kNoEnd);
  if (learner.durable) world_.set_disk(host);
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
  return learner(host).current() &&
         replicas_.at(host)->engine->storage().phase == statemachine::StorageLink::Phase::kRunning;
}

recovery::Catalog Testbed::stored_root(std::uint32_t host) {
  statemachine::Engine& engine = *replicas_.at(host)->engine;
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
  return *acceptors_.at(host)->node;
}

const consensus::LearnerNode& Testbed::learner(std::uint32_t host) const {
  return *replicas_.at(host)->node;
}

statemachine::Service& Testbed::service(std::uint32_t host) { return replicas_.at(host)->service; }

std::uint64_t Testbed::state_hash(std::uint32_t host) {
  statemachine::Engine& engine = *replicas_.at(host)->engine;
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
