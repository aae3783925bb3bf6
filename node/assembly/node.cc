#include "node/assembly/node.h"

#include <algorithm>
#include <atomic>
#include <cstdio>
#include <optional>

#include "consensus/stages/learner_node.h"
#include "dataplane/cpu_quota.h"
#include "dataplane/frame.h"
#include "dataplane/link/link_transport.h"
#include "dataplane/local/local_transport.h"
#include "dataplane/random_epoch.h"
#include "dataplane/spsc_ring.h"
#include "node/assembly/automatic_layout.h"
#include "node/assembly/build_record.h"
#include "node/assembly/dispute_mark.h"
#include "node/assembly/divergence_advice.h"
#include "node/assembly/gauge_names.h"
#include "node/assembly/guards/slow_command_watch.h"
#include "node/assembly/log_file.h"
#include "node/assembly/member_addresses.h"
#include "node/assembly/node_checkpoint.h"
#include "node/assembly/proxy_options.h"
#include "node/assembly/recorded_settings.h"
#include "node/assembly/restore.h"
#include "node/assembly/role_options.h"
#include "node/assembly/routing.h"
#include "node/assembly/version_support.h"
#include "node/assembly/wait_gauges.h"
#include "node/config/partitions.h"
#include "node/config/program_name.h"
#include "node/entities/entity_tick_reader.h"
#include "node/entities/service_gauges.h"
#include "node/entities/shared_endpoint.h"
#include "proxy/proxy.h"
#include "recovery/recovery_roles.h"
#include "services/entity/timer_driver.h"

namespace annulus::tools {
namespace {

using consensus::AcceptorNode;
using consensus::AcceptorNodeOptions;
using consensus::LearnerNode;
using consensus::LearnerNodeOptions;
using dataplane::Stage;
using statemachine::Engine;
using statemachine::EngineOptions;

constexpr std::uint32_t kProposalRing = 4;  // a worker has one value of its own undecided

/// A cut of 16 MiB then takes about a second, in writes that a log hardly waits for.
constexpr std::uint64_t kCheckpointBytesPerMsLeast = 16'000;
/// Replicas cut their checkpoints a third of a cut apart, so that two of three disks are free.
constexpr std::uint32_t kCutPhasePercent = 33;

/// Names a start of a replica: a later one is higher, as long as its clock goes on.
std::uint64_t start_epoch() {
  timespec now{};
  CHECK(clock_gettime(CLOCK_REALTIME, &now) == 0);
  return static_cast<std::uint64_t>(now.tv_sec * kSecond + now.tv_nsec);
}

std::uint32_t frame_bytes(const ClusterConfig& cluster) {
  return cluster.transport == TransportKind::kLocal ? cluster.mtu - dataplane::kIpUdpHeaderBytes
                                                    : dataplane::kLinkFrameBytesMax;
}

/// What clients sent that stays in the hands of nodes of their own process that do not run any
/// more, while the others go on: in those nodes themselves, and in the links to them.
std::uint64_t pinned_bytes(const ClusterConfig& cluster) {
  const Limits& limits = cluster.limits;
  const std::uint64_t link =
      std::uint64_t{dataplane::LocalOptions{}.link_depth} * limits.value_bytes;
  // By its learner, and on their way from there to its worker.
  const std::uint64_t learned = std::uint64_t{2} * learner_window(limits) * limits.value_bytes;
  const std::uint32_t acceptors = cluster.count(NodeKind::kAcceptor);
  const std::uint32_t dead_acceptors = acceptors - std::min(acceptors, acceptors / 2 + 1);
  const std::uint32_t dead_replicas = cluster.count(NodeKind::kReplica) - 1;
  return dead_acceptors * (retained_bytes(limits) + link) + dead_replicas * (learned + link);
}

/// Memory that full load takes is touched at start, if it is a small part of the machine's: else
/// the first seconds of load go into that. Only by nodes of a new cluster, for nobody waits for
/// these.
bool touches(std::uint64_t bytes) { return bytes <= dataplane::machine_memory_bytes() / 16; }

consensus::VersionSupport support_of(const NodeSetup& setup) {
  return version_support(setup.service_versions.empty() ? offered_versions(setup.cluster.services)
                                                        : setup.service_versions);
}

consensus::ReportError report_on_stderr(const std::string& node) {
  return [node](const std::string& text) {
    std::fprintf(stderr, "error: %s: %s\n", node.c_str(), text.c_str());
  };
}

class AcceptorHost final : public Node {
 public:
  /// `log` is null of a memory cluster.
  AcceptorHost(const NodeSetup& setup, const NodeMachine& machine,
               std::unique_ptr<recovery::AcceptorLog> log, const consensus::AddressBook& addresses)
      : Node(setup.node.name),
        log_(std::move(log)),
        stage_(options(setup, machine, addresses), setup.ring, setup.transport, log_.get()) {
    if (setup.bootstrap && machine.touches_memory) touch_memory(setup);
  }
  bool failed() const override { return stage_.failed(); }
  consensus::Standing standing() const override { return stage_.standing(); }
  consensus::AcceptorNode* acceptor() override { return &stage_; }
  void begin_stop() override { stage_.handover().set_preference(consensus::Preference::kDeclines); }
  bool is_drained() const override {
    return failed() || standing() != consensus::Standing::kMember || !stage_.handover().is_needed();
  }
  std::vector<Stage*> stages() override { return {&stage_}; }
  void add_counters(dataplane::Registry& registry) override {
    stage_.add_counters(registry, name());
  }

 private:
  /// Where values lie while they are kept: as they were received, if a frame takes a whole one.
  void touch_memory(const NodeSetup& setup) {
    const Limits& limits = setup.cluster.limits;
    const std::uint32_t kept = limits.retain + limits.window;
    const std::uint64_t bytes = retained_bytes(limits) + undecided_bytes(limits);
    if (!touches(bytes)) return;
    if (frame_bytes(setup.cluster) >= statemachine::ClientOptions{}.batch_bytes) {
      setup.transport.touch_memory(kept, bytes);
    } else {
      stage_.touch_memory(bytes);
    }
  }
  AcceptorNodeOptions options(const NodeSetup& setup, const NodeMachine& machine,
                              const consensus::AddressBook& addresses) const {
    const auto unique = [&] {
      return machine.epoch != 0 ? machine.epoch : dataplane::random_epoch();
    };
    AcceptorNodeOptions options =
        acceptor_options(setup.cluster, setup.node, setup.transport.frame_bytes_max());
    options.clock = machine.clock;
    options.addresses = addresses;
    options.feeds = setup.feeds;
    options.acceptor.races = setup.process.races();
    options.identity.epoch = log_ != nullptr ? log_->epoch() : unique();
    options.identity.handshake = setup.handshake;
    options.identity.support = support_of(setup);
    options.coordinator.founding_versions = options.identity.support.newest;
    options.coordinator.founding_random = unique();
    options.report = report_on_stderr(setup.node.name);
    if (!setup.bootstrap && log_ == nullptr) options.incarnation = options.identity.epoch;
    options.coordinate = setup.bootstrap && setup.ring.acceptor_index(setup.node.id) == 0;
    std::vector<std::uint8_t> entity_services;
    for (const ServiceConfig& service : setup.cluster.services) {
      const ServiceMaker* const maker = find_service(service.name);
      if (maker == nullptr || !maker->has_entities) continue;
      entity_services.push_back(service_id(setup.cluster.services, service.name));
    }
    if (!entity_services.empty()) {
      options.coordinator.ticks = {std::make_shared<EntityTickReader>(std::move(entity_services)),
                                   machine.clock};
    }
    if (machine.adjust_acceptor) machine.adjust_acceptor(options);
    return options;
  }

  std::unique_ptr<recovery::AcceptorLog> log_;
  AcceptorNode stage_;
};

Result<std::unique_ptr<Node>> make_acceptor(const NodeSetup& setup, NodeMachine& machine,
                                            const RecordedSettings& recorded) {
  if (setup.bootstrap && setup.node.joins) {
    return Error{setup.node.name +
                 ": has joins = true, so it is not an initial member: start it without "
                 "--bootstrap, and add it with `" +
                 program_name() + " cluster add`"};
  }
  std::unique_ptr<recovery::AcceptorLog> log;
  consensus::AddressBook addresses;
  if (machine.disk != nullptr) {
    auto opened = open_machine_log(setup, machine);
    if (!opened) return opened.error();
    log = std::move(opened).value();
  } else if (setup.cluster.durability == Durability::kDisk) {
    auto opened = open_node_log(setup, recorded);
    if (!opened) return opened.error();
    log = std::move(opened).value();
    auto book = load_address_book(setup.cluster, setup.node, log->recovered());
    if (!book) return book.error();
    addresses = std::move(book).value();
    if (setup.cluster.transport == TransportKind::kLocal) {
      addresses.replace_replicas(setup.ring.learners);
    }
  }
  return std::unique_ptr<Node>(
      std::make_unique<AcceptorHost>(setup, machine, std::move(log), addresses));
}

LearnerNodeOptions options_for_learner(const NodeSetup& setup, const Services& services,
                                       const consensus::HostClock& clock) {
  LearnerNodeOptions options = learner_options(setup.cluster, setup.node);
  options.identity.handshake = setup.handshake;
  options.identity.support = support_of(setup);
  if (!setup.feeds.empty()) options.feed = setup.feeds.front();
  if (!setup.local_reads.empty()) options.local_reads = setup.local_reads.front();
  options.founding = setup.founding;
  options.races = setup.process.races();
  std::vector<std::string> names;
  for (const auto& service : services) {
    if (service != nullptr) names.emplace_back(service->name());
  }
  options.divergence_advice = divergence_advice(names);
  if (setup.process.uses_lease()) options.lease_clock = &clock;
  options.report = report_on_stderr(setup.node.name);
  return options;
}

statemachine::Speculate what_to_speculate(const NodeSetup& setup) {
  if (!setup.process.speculation) return statemachine::Speculate::kNothing;
  const bool writes = setup.process.speculate_writes == "auto"
                          ? setup.cluster.durability == Durability::kDisk
                          : setup.process.speculate_writes == "on";
  return writes ? statemachine::Speculate::kEverything : statemachine::Speculate::kReads;
}

EngineOptions options_for_engine(const NodeSetup& setup, const Services& services,
                                 const RecordedSettings& recorded) {
  EngineOptions options = engine_options(setup.cluster, setup.node, setup.workers);
  options.starts = partition_starts(setup.cluster, services);
  options.execution = setup.process.execution;
  options.speculate = what_to_speculate(setup);
  options.speculates_by_trial = setup.process.speculate_writes != "on";
  if (setup.process.verify_state) options.audit_period = statemachine::kAuditPeriod;
  options.stopwatch = std::make_shared<dataplane::TscClock>();
  options.read_thread_usage = statemachine::read_thread_usage;
  options.support = support_of(setup);
  options.is_unreplicated = setup.cluster.mode == Mode::kClientServer;
  if (!setup.local_reads.empty()) options.local_reads = setup.local_reads.front();
  options.limits = recorded.limit_options(setup);
  const auto replica =
      setup.node.standby ? consensus::kStandbyPlace : setup.ring.learner_index(setup.node.id);
  CHECK(replica.has_value());
  options.replies.replica = static_cast<std::uint16_t>(*replica);
  // The first replica proposes to expire an idle session; the next only if it did not.
  options.session_idle += options.replies.replica * kSecond;
  options.replies.frame_bytes_max = setup.transport.frame_bytes_max();
  return options;
}

ReplicaNodeOptions options_for_replica(const NodeSetup& setup, const NodeMachine& machine,
                                       const Services& services, const RecordedSettings& recorded) {
  ReplicaNodeOptions options{options_for_learner(setup, services, *machine.clock),
                             options_for_engine(setup, services, recorded),
                             recovery_options(setup.cluster, setup.node),
                             delivery_ring_capacity(setup.cluster.limits)};
  const std::uint64_t epoch = machine.epoch != 0 ? machine.epoch : start_epoch();
  options.learner.identity.epoch = options.engine.epoch = epoch;
  recovery::RecoveryOptions& storage = options.recovery;
  storage.store.paced_bytes_per_ms_least = kCheckpointBytesPerMsLeast;
  if (!setup.node.directory.empty()) storage.store.budget = &recovery::DiskBudget::of_process();
  storage.store.cut_phase_percent = kCutPhasePercent * (options.engine.replies.replica % 3);
  storage.mode = setup.process.recovery;
  storage.has_storage_stage = has_stage(setup.process, setup.node.name, "storage");
  storage.transfer.chunk_bytes = consensus::fragment_bytes(setup.transport.frame_bytes_max());
  storage.transfer.epoch = machine.epoch != 0 ? epoch : epoch >> 16U;
  storage.start_from = setup.start_from;
  for (std::size_t id = 1; id < services.size(); ++id) {
    if (services[id] == nullptr || is_built_in_service(services[id]->name())) continue;
    storage.store.own_services.push_back(static_cast<std::uint8_t>(id));
  }
  if (setup.node.standby) make_standby(setup.cluster, setup.node, options);
  if (machine.adjust_replica) machine.adjust_replica(options);
  return options;
}

class ReplicaHost final : public Node {
 public:
  static Result<std::unique_ptr<Node>> make(const NodeSetup& setup, NodeMachine& machine,
                                            const ServiceFactory& factory,
                                            const RecordedSettings& recorded) {
    Services services = factory();
    if (version_support(versions_of(services)).newest != support_of(setup).newest) {
      return Error{setup.node.name +
                   ": a service has versions that its ServiceMaker does not declare. Set "
                   "ServiceMaker::versions, which the acceptors go by"};
    }
    ReplicaNodeOptions options = options_for_replica(setup, machine, services, recorded);
    auto host = std::make_unique<ReplicaHost>(setup, std::move(services), options);
    if (!options.recovery.on_fallback) {
      options.recovery.on_fallback = std::bind_front(&ReplicaHost::on_fallback, host.get());
    }
    // A simulated machine has an epoch, and replays its logs in order to test that.
    if (machine.epoch == 0) {
      auto guard = check_build(setup.cluster, setup.node, options.recovery.store.own_services,
                               support_of(setup).newest);
      if (!guard) return guard.error();
      options.recovery.guard = std::move(guard).value();
    }
    options.learner.was_disputed = setup.process.verify_state && host->dispute_mark_.is_set();
    auto file = open_node_checkpoint(setup.cluster, setup.node, options.recovery.store,
                                     host->engine_, recorded, std::move(machine.disk));
    if (!file) return file.error();
    // The operator may have confirmed a wrong limit for the log of release 0.1. That can be
    // corrected only until a checkpoint has the result of the replay.
    const auto is_confirmed = [](std::uint64_t bytes) { return bytes != 0 && bytes != UINT64_MAX; };
    options.recovery.store.cuts_early =
        !file->has_value() || (*file)->catalog.through != consensus::Instance{} ||
        std::ranges::none_of(options.engine.limits.upgrade_bytes, is_confirmed);
    host->writes_final_images_ = file->has_value() && options.recovery.store.cuts_early;
    options.recovery.awaits_final_images = &host->awaits_final_images_;
    options.recovery.final_image_progress = &host->final_image_progress_;
    auto restored = read_restored_state(setup, host->engine_.storage().units);
    if (!restored) return restored.error();
    if (options.drives_timers) host->drive_timers(setup, factory, *machine.clock);
    host->learn(setup, options,
                recovery::recovery_roles(host->engine_.storage(), std::move(file).value(),
                                         options.recovery, std::move(restored).value()));
    return std::unique_ptr<Node>(std::move(host));
  }

  ReplicaHost(const NodeSetup& setup, Services services, const ReplicaNodeOptions& options)
      : Node(setup.node.name),
        dispute_mark_(setup.cluster, setup.node),
        services_(std::move(services)),
        deliveries_(options.deliveries_max),
        replies_(options.replies_max, setup.workers, setup.local_replies),
        proposals_(kProposalRing),
        engine_(options.engine, borrowed(),
                Engine::Rings{deliveries_, replies_, proposals_, &state_}) {}
  std::vector<Stage*> stages() override {
    std::vector<Stage*> stages{&*learner_};
    if (Stage* const storage = learner_->storage_stage()) stages.push_back(storage);
    stages.push_back(&engine_);
    for (Stage* worker : engine_.other_workers()) stages.push_back(worker);
    return stages;
  }
  bool failed() const override { return is_closed_ || learner_->checks().refused(); }
  std::optional<recovery::StartFrom> fallback() const override {
    const recovery::StartFrom start = fallback_.load(std::memory_order_relaxed);
    return start == recovery::StartFrom::kBestRoot ? std::nullopt : std::optional(start);
  }
  void begin_stop() override {
    if (timer_driver_ != nullptr) timer_driver_->stop_timers();
    awaits_final_images_.store(writes_final_images_, std::memory_order_relaxed);
  }
  bool is_drained() const override {
    return !awaits_final_images_.load(std::memory_order_relaxed) || failed() || fallback() ||
           learner_->checks().removed();
  }
  std::uint64_t drain_progress() const override {
    return final_image_progress_.load(std::memory_order_relaxed);
  }
  void close_files() override {
    is_closed_ = true;
    slow_commands_.reset();
    learner_->close_file();
  }
  Engine* worker() override { return &engine_; }
  const LearnerNode* learner() const override { return &*learner_; }
  const consensus::Configuration* members() const override { return &learner_->configuration(); }
  consensus::Standing standing() const override {
    return learner_->checks().removed() ? consensus::Standing::kRemoved
                                        : consensus::Standing::kMember;
  }
  void add_counters(dataplane::Registry& registry) override {
    learner_->add_counters(registry, name());
    engine_.add_counters(registry, name());
    registry.add({name(), kExecutedInstanceGauge.stage, kExecutedInstanceGauge.name,
                  [this] { return raw(engine_.executed()); }});
    registry.add({name(), "loader", "classes",
                  [count = engine_.storage().units.count()] { return std::uint64_t{count}; }});
    registry.add({name(), kDeliveriesWaitingGauge.stage, kDeliveriesWaitingGauge.name,
                  [this] { return std::uint64_t{deliveries_.size()}; }});
    registry.add({name(), "stage.learner", "replies_waiting",
                  [this] { return std::uint64_t{replies_.size()}; }});
  }
  Status start_watching(dataplane::Registry& registry) override {
    slow_commands_.emplace(name(), engine_.traces(), registry);
    const auto waits =
        engine_.other_workers().empty() ? nullptr : std::make_shared<WaitGauges>(name(), registry);
    const auto counts = std::make_shared<ServiceGauges>(name(), registry);
    return slow_commands_->start([this, waits, counts, ids = entity_service_ids(services_)] {
      dispute_mark_.set(learner_->checks().disputed());
      if (waits != nullptr) waits->update(engine_.counters(), engine_.wait_causes().snapshot());
      for (const std::uint8_t id : ids) {
        counts->update(services_[id]->name(), *services_[id]->owned()->entity_counters());
      }
    });
  }

 private:
  void on_fallback(recovery::StartFrom start) {
    std::fprintf(stderr,
                 "warning: %s: cannot complete the load of its state, and starts again from %s\n",
                 name().c_str(),
                 start == recovery::StartFrom::kOwnRoot
                     ? "its own disk"
                     : "the oldest checkpoint that the logs continue from");
    fallback_.store(start, std::memory_order_relaxed);
  }
  void drive_timers(const NodeSetup& setup, const ServiceFactory& factory,
                    const consensus::HostClock& clock) {
    const statemachine::entity::TimerDriver::Options options{
        entity_service_ids(services_), setup.ring.learner_index(setup.node.id).value_or(0)};
    if (options.services.empty()) return;
    statemachine::ClientOptions client = client_options(setup.cluster, consensus::kNoNode);
    client.admits_by_cost = false;  // Timers must run on time under any load.
    client.reports_load = false;
    if (client.map == nullptr) client.map = make_partition_map(setup.cluster, factory);
    endpoint_ = std::make_unique<SharedEndpoint>(setup.transport);
    timer_driver_ = std::make_unique<statemachine::entity::TimerDriver>(
        options, client, setup.ring, endpoint_->client_transport(), clock);
    endpoint_->set_client(*timer_driver_);
  }
  void learn(const NodeSetup& setup, const ReplicaNodeOptions& options,
             consensus::ReplicaRecovery::Maker recovery) {
    auto& deliveries = options.tap ? options.tap(deliveries_) : deliveries_;
    learner_.emplace(
        options.learner, setup.ring, endpoint_ != nullptr ? *endpoint_ : setup.transport,
        LearnerNode::Rings{deliveries, replies_, proposals_, &state_, std::move(recovery),
                           setup.process.speculation ? &engine_.wants_proposed() : nullptr});
  }
  std::vector<statemachine::Service*> borrowed() const {
    std::vector<statemachine::Service*> services;
    for (const auto& service : services_) services.push_back(service.get());
    return services;
  }

  /// It is kBestRoot until the replica falls back. Nothing else is published through it.
  std::atomic<recovery::StartFrom> fallback_{recovery::StartFrom::kBestRoot};
  std::atomic<bool> awaits_final_images_{false};        // see RecoveryOptions
  std::atomic<std::uint64_t> final_image_progress_{0};  // see RecoveryOptions
  bool writes_final_images_ = false;
  bool is_closed_ = false;
  DisputeMark dispute_mark_;  // The thread of slow_commands_ writes it.
  Services services_;
  // Both are null without entity services.
  std::unique_ptr<SharedEndpoint> endpoint_;
  std::unique_ptr<statemachine::entity::TimerDriver> timer_driver_;
  consensus::StateExchange state_;
  dataplane::SpscRing<consensus::Delivery> deliveries_;
  consensus::ReplyRings replies_;
  dataplane::SpscRing<consensus::Proposal> proposals_;
  Engine engine_;
  std::optional<LearnerNode> learner_;  // from when the state file is open
  std::optional<SlowCommandWatch> slow_commands_;
};

class ProxyHost final : public Node {
 public:
  ProxyHost(const std::string& name, std::vector<proxy::ThreadClient> clients,
            std::unique_ptr<proxy::Proxy> proxy)
      : Node(name), clients_(std::move(clients)), proxy_(std::move(proxy)) {}
  std::vector<Stage*> stages() override {
    std::vector<Stage*> stages;
    for (const auto& thread : proxy_->threads()) stages.push_back(thread.get());
    return stages;
  }
  void begin_stop() override { proxy_->begin_stop(); }
  bool is_drained() const override { return proxy_->is_drained(); }
  bool is_master() const override { return proxy_->is_master(); }
  bool has_outlived_cluster() const override { return proxy_->has_outlived_cluster(); }
  void add_counters(dataplane::Registry& registry) override {
    proxy_->set_registry(registry);
    registry.add(name(), "proxy", proxy_->counters());
    proxy_->overload_causes().add_overload_gauges(registry, name());
    registry.add({name(), kProxyReadyGauge.stage, kProxyReadyGauge.name,
                  [this] { return std::uint64_t{proxy_->health() == proxy::Health::kReady}; }});
    registry.add({name(), kPasswordReloadFailingGauge.stage, kPasswordReloadFailingGauge.name,
                  [this] { return std::uint64_t{proxy_->has_unusable_password_file()}; }});
    if (const auto* tls = proxy_->tls_reloader()) registry.add(name(), "tls", tls->counters());
    for (std::size_t i = 0; i < clients_.size(); ++i) {
      const proxy::ProxyThread& thread = *proxy_->threads()[i];
      registry.add(name(), std::string("stage.") + thread.name(), thread.stage_counters());
      const std::string label = i == 0 ? name() : name() + ".thread" + std::to_string(i + 1);
      clients_[i].transport->register_counters(registry, label);
      add_client_counters(registry, label, thread.client());
    }
  }

 private:
  std::vector<proxy::ThreadClient> clients_;
  std::unique_ptr<proxy::Proxy> proxy_;
};

/// Only the first thread speaks as the node. To the cluster the others are ordinary clients.
std::vector<proxy::ThreadClient> thread_clients(const NodeSetup& setup) {
  std::vector<proxy::ThreadClient> clients;
  clients.push_back({client_options(setup.cluster, setup.process), &setup.transport});
  clients.front().options.node = setup.node.id;
  clients.front().options.greeter = setup.handshake;
  for (dataplane::Transport* transport : setup.thread_transports) {
    clients.push_back({client_options(setup.cluster, setup.process), transport});
  }
  for (proxy::ThreadClient& client : clients) client.options.local_replicas = setup.local_reads;
  return clients;
}

Result<std::unique_ptr<Node>> make_proxy(const NodeSetup& setup,
                                         const consensus::HostClock& clock) {
  auto options = proxy_options(setup.cluster, setup.node);
  if (!options) return options.error();
  options.value().clock = &clock;
  std::vector<proxy::ThreadClient> clients = thread_clients(setup);
  auto made = proxy::Proxy::create(*options, clients, setup.ring);
  if (!made) return made.error();
  const bool alone = setup.cluster.transport == TransportKind::kLocal;
  if (alone && setup.bootstrap && touches(clients.size() * clients.front().options.buffer_bytes)) {
    for (const auto& thread : made.value()->threads()) thread->touch_memory();
  }
  return std::unique_ptr<Node>(
      std::make_unique<ProxyHost>(setup.node.name, std::move(clients), std::move(made).value()));
}

}  // namespace

void add_client_counters(dataplane::Registry& registry, const std::string& node,
                         const statemachine::Client& client) {
  registry.add(node, "client", client.counters());
  registry.add(node, "proposer", client.proposer_counters());
  registry.add(node, "port", client.port_counters());
  registry.add(node, "client_ns", client.latency());
}

statemachine::ClientOptions client_options(const ClusterConfig& cluster, consensus::NodeId node,
                                           bool compress, const std::string& reads) {
  statemachine::ClientOptions options;
  options.cluster = cluster.id;
  options.node = node;
  options.value_bytes_max = cluster.limits.value_bytes;
  options.batch_bytes = std::min(options.batch_bytes, options.value_bytes_max);
  options.client_server = cluster.mode == Mode::kClientServer;
  if (compress) options.compress_from = statemachine::kCompressFrom;
  if (reads == "index" || reads == "lease") options.reads = statemachine::Reads::kIndex;
  options.routing = make_routing(cluster);
  options.admits_by_cost = true;
  if (partition_count(cluster) > 1 && !cluster.services.empty()) {
    options.map = make_partition_map(cluster, service_factory(cluster.services));
  }
  // In one process, what acceptors retain is what clients sent, in its place.
  if (cluster.transport == TransportKind::kLocal) {
    options.buffer_bytes = std::max(
        options.buffer_bytes, retained_bytes(cluster.limits) + 2 * undecided_bytes(cluster.limits));
    options.pinned_bytes = pinned_bytes(cluster);
  }
  return options;
}

statemachine::ClientOptions client_options(const ClusterConfig& cluster,
                                           const ProcessConfig& process) {
  statemachine::ClientOptions options =
      client_options(cluster, consensus::kNoNode, process.compress, process.reads);
  options.batch_commands = process.batch_commands;
  return options;
}

Result<std::unique_ptr<Node>> make_node(const NodeSetup& setup, const ServiceFactory& services,
                                        NodeMachine machine) {
  CHECK(machine.disk == nullptr ||
        (setup.cluster.durability == Durability::kDisk && setup.node.directory.empty()));
  if (setup.node.kind == NodeKind::kProxy) return make_proxy(setup, *machine.clock);
  if (Status fit = check_versioned_services(setup.cluster.services); !fit) return fit.error();
  const auto recorded = RecordedSettings::check(setup);
  if (!recorded) return recorded.error();
  auto node = setup.node.kind == NodeKind::kAcceptor
                  ? make_acceptor(setup, machine, *recorded)
                  : ReplicaHost::make(setup, machine, services, *recorded);
  if (!node) return node;
  if (Status written = recorded->write(); !written) return written.error();
  return node;
}

namespace {

/// Frames that links join take the place of the roles' assembly buffers, which are listed already.
std::string links_memory_plan(const ClusterConfig& cluster) {
  if (cluster.transport == TransportKind::kLocal) return "";
  using Pool = dataplane::links::ParcelPool;
  const std::uint64_t bytes = Pool::kParcels * sizeof(dataplane::links::Parcel) +
                              std::uint64_t{Pool::kCopies} * dataplane::kMtuMax;
  return std::to_string(bytes) + " bytes: frames that wait for links, touched as they queue up\n";
}

std::string replica_memory_plan(const ClusterConfig& cluster, const NodeConfig& node,
                                std::uint32_t workers) {
  return LearnerNode::memory_plan(learner_options(cluster, node)) +
         Engine::memory_plan(engine_options(cluster, node, workers)) +
         recovery::recovery_memory_plan(recovery_options(cluster, node));
}

}  // namespace

std::string memory_plan(const ClusterConfig& cluster, const NodeConfig& node,
                        std::uint32_t threads) {
  std::string text = links_memory_plan(cluster);
  switch (node.kind) {
    case NodeKind::kAcceptor:
      text += AcceptorNode::memory_plan(acceptor_options(cluster, node, frame_bytes(cluster)));
      if (cluster.durability == Durability::kDisk) text += log_memory_plan(cluster, node);
      return text;
    case NodeKind::kReplica:
      text += replica_memory_plan(cluster, node, threads);
      for (const ServiceConfig& service : cluster.services) {
        text += std::to_string(std::uint64_t{service.memory_mb} << 20) + " bytes: segments of '" +
                service.name + "', touched as it fills\n";
      }
      return text;
    case NodeKind::kProxy:
      return text + std::to_string(threads * client_options(cluster, node.id).buffer_bytes) +
             " bytes: batches in flight, touched as they are sent\n";
  }
  return text;
}

}  // namespace annulus::tools
