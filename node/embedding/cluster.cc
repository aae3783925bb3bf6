#include "node/cluster.h"

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <filesystem>
#include <future>
#include <optional>
#include <shared_mutex>
#include <thread>
#include <utility>

#include <map>
#include "dataplane/threads.h"
#include "node/assembly/log_file.h"
#include "node/assembly/node.h"
#include "node/assembly/routing.h"
#include "node/assembly/version_support.h"
#include "node/config/exposure.h"
#include "node/config/partitions.h"
#include "node/embedding/cluster_cores.h"
#include "node/embedding/cluster_layout.h"
#include "node/embedding/cluster_progress.h"
#include "node/embedding/cluster_upgrade.h"
#include "node/entities/entity_tick_reader.h"
#include "recovery/uring_disk.h"

namespace annulus::tools {

constexpr std::chrono::milliseconds kSuperviseEvery{100};
/// A stop waits so long for the replicas to execute the last commands, and for more of their
/// images.
constexpr Nanos kLastCommandsTakeMax = 200 * kMillisecond;
constexpr Nanos kFinalImagesTakeMax = 10 * kSecond;

/// Owns the network, the nodes and the clients. Members refer to those that are declared before
/// them.
struct Cluster::Impl {
  explicit Impl(const ClusterOptions& options);

  Status find_logs();
  Status make_nodes();
  Result<std::unique_ptr<Node>> make(std::uint32_t index, const ServiceFactory& factory,
                                     recovery::StartFrom start = recovery::StartFrom::kBestRoot);
  Status add_node(std::unique_ptr<Node> node);
  Status replace_node(std::uint32_t index, std::unique_ptr<Node> node);
  Status fall_back(std::uint32_t index, recovery::StartFrom start);
  void supervise(const std::shared_future<void>& stop);
  void drain_replicas();
  ClientPlace next_client();

  ClusterConfig config;
  const ProcessConfig process;
  const consensus::Configuration ring;
  const std::uint32_t workers;
  const std::uint32_t clients_max;
  std::uint32_t clients = 0;  // and proxies
  bool bootstrap = true;      // no acceptor has a log yet
  dataplane::TscClock clock;
  dataplane::Registry registry;
  dataplane::LocalSwitch network;
  const ServiceFactory services;
  std::vector<ServiceVersions> service_versions;  // as the first replica's services say
  std::vector<std::uint8_t> entity_services;
  std::shared_ptr<const statemachine::RoutingServices> routing;
  std::map<std::uint32_t, consensus::LocalReads> local_reads;  // by the index of a replica
  std::vector<std::unique_ptr<Node>> nodes;
  // Replaced replicas stay, because others may still refer to the frames that they sent.
  std::vector<std::unique_ptr<Node>> retired_nodes;
  std::vector<std::unique_ptr<statemachine::Client>> stage_clients;
  std::vector<std::unique_ptr<statemachine::BlockingClient>> blocking_clients;
  ClusterCores cores;
  /// While the cores run, this thread replaces the replicas that fall back.
  std::thread supervisor;
  std::promise<void> stop_supervisor;
  std::shared_mutex nodes_mutex;  // The supervisor holds it to change `nodes`.
};

Cluster::Impl::Impl(const ClusterOptions& options)
    : config(local_cluster_config(options)),
      process(options.process),
      ring(ring_configuration(config)),
      workers(options.workers),
      clients_max(options.clients_max),
      network(local_endpoints(config, clients_max), {.mtu = config.mtu}),
      services(options.services),
      cores(process, registry, options.gated) {
  for (std::uint32_t i = 0; i < config.nodes.size(); ++i) {
    if (config.nodes[i].kind == NodeKind::kReplica)
      local_reads.try_emplace(i, config.nodes[i].address);
  }
}

/// An existing log says which cluster this is, and that it is not a new one.
Status Cluster::Impl::find_logs() {
  if (config.durability == Durability::kMemory) return {};
  for (const NodeConfig& node : config.nodes) {
    if (node.kind != NodeKind::kAcceptor || !std::filesystem::exists(log_path(node))) continue;
    auto disk = recovery::UringDisk::open_to_read(log_path(node));
    if (!disk) return disk.error();
    const auto identity = recovery::read_identity(**disk);
    if (!identity) return identity.error();
    config.id = identity->cluster;
    bootstrap = false;
  }
  return bootstrap ? expect_logs(config) : Status{};
}

Result<std::unique_ptr<Node>> Cluster::Impl::make(std::uint32_t index,
                                                  const ServiceFactory& factory,
                                                  recovery::StartFrom start) {
  const NodeConfig& node = config.nodes[index];
  // An earlier start may have ended before all logs were made.
  const bool first =
      node.kind == NodeKind::kAcceptor && !node.directory.empty() && log_expected(node);
  std::vector<consensus::LocalReads*> own;
  if (local_reads.contains(index)) own.push_back(&local_reads.at(index));
  return make_node({.cluster = config,
                    .ring = ring,
                    .node = node,
                    .transport = network.transport(index),
                    .bootstrap = bootstrap || first,
                    .workers = workers != 0 ? workers : workers_of(process, node),
                    .process = process,
                    .service_versions = service_versions,
                    .start_from = start,
                    .local_reads = own},
                   factory, {.adjust_acceptor = [this](auto& acceptor) {
                     acceptor.coordinator.ticks.reader =
                         std::make_shared<EntityTickReader>(entity_services);
                   }});
}

/// With data on disk, each node is made by its own thread, because reading the data takes long.
Status Cluster::Impl::make_nodes() {
  const auto count = static_cast<std::uint32_t>(config.nodes.size());
  for (std::uint32_t i = 0; i < count && config.group.port != 0; ++i) {
    if (Status joined = network.transport(i).join(config.group); !joined) return joined;
  }
  // Whoever makes services need not expect to be called by several threads at once.
  std::mutex making_services;
  std::vector<Services> services_by_node(count);
  for (std::uint32_t i = 0; i < count; ++i) {
    if (config.nodes[i].kind != NodeKind::kReplica) continue;
    services_by_node[i] = services();
    if (routing == nullptr) routing = routing_like(services_by_node[i], config);
    if (service_versions.empty()) service_versions = versions_of(services_by_node[i]);
    entity_services = entity_service_ids(services_by_node[i]);
  }
  if (Status valid = check_versions(service_versions); !valid) return valid;
  std::vector<std::optional<Result<std::unique_ptr<Node>>>> made(count);
  std::vector<std::thread> threads(count);
  for (std::uint32_t i = 0; i < count; ++i) {
    const auto make_one = [this, &made, &making_services, i, &its_services = services_by_node[i]] {
      made[i].emplace(make(i, [&] {
        // A replica may need further services, to route the requests for its timers.
        const std::lock_guard lock(making_services);
        return its_services.empty() ? services() : std::exchange(its_services, {});
      }));
    };
    const bool has_thread =
        config.durability == Durability::kDisk &&
        dataplane::start_thread(threads[i], "node-start", "to open a node", make_one).ok();
    if (!has_thread) make_one();
  }
  for (std::thread& thread : threads) {
    if (thread.joinable()) thread.join();
  }
  for (auto& node : made) {
    if (!*node) return node->error();
    if (Status added = add_node(std::move(*node).value()); !added) return added;
  }
  return {};
}

Status Cluster::Impl::add_node(std::unique_ptr<Node> node) {
  node->add_counters(registry);
  nodes.push_back(std::move(node));
  return nodes.back()->start_watching(registry);
}

Status Cluster::Impl::replace_node(std::uint32_t index, std::unique_ptr<Node> node) {
  registry.remove(node->name());
  retired_nodes.push_back(std::exchange(nodes[index], std::move(node)));
  nodes[index]->add_counters(registry);
  return nodes[index]->start_watching(registry);
}

Status Cluster::Impl::fall_back(std::uint32_t index, recovery::StartFrom start) {
  const std::unique_lock lock(nodes_mutex);
  cores.detach(nodes[index]->name());
  nodes[index]->close_files();
  auto made = make(index, services, start);
  if (!made) return made.error();
  Status watched = replace_node(index, std::move(made).value());
  cores.attach(*nodes[index]);
  return watched;
}

void Cluster::Impl::supervise(const std::shared_future<void>& stop) {
  while (stop.wait_for(kSuperviseEvery) == std::future_status::timeout) {
    for (std::uint32_t i = 0; i < config.nodes.size(); ++i) {
      const std::optional<recovery::StartFrom> start = nodes[i]->fallback();
      if (!start || nodes[i]->failed()) continue;
      if (const Status replaced = fall_back(i, *start); !replaced) {
        std::fprintf(stderr, "error: %s\n", replaced.error().message.c_str());
      }
    }
  }
}

void Cluster::Impl::drain_replicas() {
  const auto wait_for = [this](Nanos patience, const auto& is_done) {
    for (const Nanos until = clock.now() + patience; !is_done() && clock.now() < until;) {
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
  };
  wait_for(kLastCommandsTakeMax, [this] { return instances_between_replicas(nodes) == 0; });
  std::vector<Node*> replicas;
  for (const std::unique_ptr<Node>& node : nodes) {
    if (node->worker() == nullptr || cores.is_held(node->name())) continue;
    node->begin_stop();
    replicas.push_back(node.get());
  }
  const auto are_drained = [&] { return std::ranges::all_of(replicas, &Node::is_drained); };
  for (std::uint64_t progress = 0;;) {
    wait_for(kFinalImagesTakeMax, are_drained);
    const std::uint64_t before = std::exchange(progress, 0);
    for (const Node* const replica : replicas) progress += replica->drain_progress();
    if (progress == before || are_drained()) return;
  }
}

Cluster::ClientPlace Cluster::Impl::next_client() {
  CHECK(clients < clients_max);
  const std::uint32_t first_client = network.size() - clients_max;
  ClientPlace place{network.transport(first_client + clients++), client_options(config, process)};
  place.options.routing = routing;
  if (place.options.map == nullptr) place.options.map = make_partition_map(config, services);
  return place;
}

Cluster::Cluster(const ClusterOptions& options) : impl_(std::make_unique<Impl>(options)) {}

Result<std::unique_ptr<Cluster>> Cluster::create(const ClusterOptions& options) {
  if (Status valid = check_cluster_options(options); !valid) return valid.error();
  std::unique_ptr<Cluster> cluster(new Cluster(options));
  if (Status found = cluster->impl_->find_logs(); !found) return found.error();
  if (Status made = cluster->impl_->make_nodes(); !made) return made.error();
  return cluster;
}

Cluster::~Cluster() {
  stop();
  // Frames in flight refer to the nodes' memory and lie in the switch's links.
  impl_->network.clear();
}

Cluster::ClientPlace Cluster::next_client() { return impl_->next_client(); }

statemachine::Client& Cluster::make_client(
    statemachine::CompletionSink& sink,
    const std::function<void(statemachine::ClientOptions&)>& adjust) {
  ClientPlace place = next_client();
  if (adjust) adjust(place.options);
  statemachine::Client& client = *impl_->stage_clients.emplace_back(
      std::make_unique<statemachine::Client>(place.options, impl_->ring, place.transport, sink));
  const std::string name = "client" + std::to_string(impl_->clients);
  impl_->registry.add(name, "transport", place.transport.counters());
  add_client_counters(impl_->registry, name, client);
  return client;
}

statemachine::BlockingClient& Cluster::make_blocking_client() {
  const ClientPlace place = next_client();
  impl_->blocking_clients.push_back(std::make_unique<statemachine::BlockingClient>(
      place.options, ring(), place.transport, impl_->clock));
  return *impl_->blocking_clients.back();
}

Status Cluster::add_proxy(const dataplane::Endpoint& listen, const std::string& password_file,
                          const TlsOptions& tls) {
  NodeConfig node = local_proxy_config(impl_->clients);
  node.listen = listen;
  node.password_file = password_file;
  node.tls = tls;
  if (unprotected_port(node).port != 0 && !impl_->process.trusted_network) {
    return Error{"a proxy at " + to_string(listen) +
                 " without a password would let whoever reaches it run any command; give "
                 "add_proxy() a password file or a TlsOptions::client_ca_file, or set "
                 "ClusterOptions::process.trusted_network if only trusted machines can reach it"};
  }
  dataplane::LocalTransport& transport = next_client().transport;
  NodeSetup setup{.cluster = config(), .ring = ring(), .node = node, .transport = transport};
  setup.process.reads = impl_->process.reads;
  for (auto& [index, reads] : impl_->local_reads) setup.local_reads.push_back(&reads);
  for (std::uint32_t thread = 1; thread < impl_->process.proxy_threads; ++thread) {
    if (impl_->clients == impl_->clients_max) {
      return Error{"each of the " + std::to_string(impl_->process.proxy_threads) +
                   " proxy_threads counts as a client; raise ClusterOptions::clients_max"};
    }
    setup.thread_transports.push_back(&next_client().transport);
  }
  auto made = make_node(setup, {});
  if (!made) return made.error();
  return impl_->add_node(std::move(made).value());
}

void Cluster::add_stage(const std::string& name, dataplane::Stage& stage) {
  impl_->cores.add_stage(name, stage);
}

Status Cluster::start() {
  Status started = impl_->cores.start(impl_->nodes);
  if (!started || config().durability != Durability::kDisk) return started;
  impl_->stop_supervisor = {};
  started = dataplane::start_background_thread(
      impl_->supervisor, "supervisor", "to restart replicas",
      [this, ended = impl_->stop_supervisor.get_future().share()] { impl_->supervise(ended); });
  if (!started) stop();
  return started;
}

void Cluster::stop() {
  if (impl_->supervisor.joinable()) {
    impl_->stop_supervisor.set_value();
    impl_->supervisor.join();
    impl_->drain_replicas();
  }
  impl_->cores.stop();
}

Status Cluster::restart_replica(const std::string& name) {
  const NodeConfig* node = config().find(name);
  if (node == nullptr || node->kind != NodeKind::kReplica || !impl_->cores.started()) {
    return Error{
        "'" + name +
        "' is not a replica of this cluster, or the cluster is not running; its nodes are: " +
        config().names()};
  }
  const auto index = static_cast<std::uint32_t>(node - config().nodes.data());
  std::shared_lock lock(impl_->nodes_mutex);  // The supervisor makes services too.
  auto made = impl_->make(index, impl_->services);
  lock.unlock();
  if (!made) return made.error();
  stop();
  impl_->cores.stop_to_replace(name);
  impl_->network.clear();
  if (Status watched = impl_->replace_node(index, std::move(made).value()); !watched)
    return watched;
  return start();
}

Status Cluster::upgrade(Nanos patience) {
  const consensus::VersionSupport support = version_support(impl_->service_versions);
  const std::shared_lock lock(impl_->nodes_mutex);
  return upgrade_nodes(impl_->nodes, support.newest, impl_->clock, patience);
}

Gate& Cluster::gate(const std::string& node) { return impl_->cores.gate(node); }

const std::string& Cluster::plan() const { return impl_->cores.plan(); }

dataplane::Registry& Cluster::registry() { return impl_->registry; }

const ClusterConfig& Cluster::config() const { return impl_->config; }

const consensus::Configuration& Cluster::ring() const { return impl_->ring; }

Result<std::vector<statemachine::StateHashes>> Cluster::state_hashes(Nanos patience) {
  dataplane::Clock& clock = impl_->clock;
  for (const Nanos until = clock.now() + patience;; std::this_thread::sleep_for(kSuperviseEvery)) {
    const std::shared_lock lock(impl_->nodes_mutex);
    auto hashes = collect_state_hashes(impl_->nodes, config(), clock, until - clock.now());
    if (hashes || clock.now() > until) return hashes;
  }
}

std::uint64_t Cluster::replicas_apart() const {
  const std::shared_lock lock(impl_->nodes_mutex);
  return instances_between_replicas(impl_->nodes);
}

std::vector<std::string> Cluster::failed_nodes() const {
  const std::shared_lock lock(impl_->nodes_mutex);
  std::vector<std::string> names;
  for (const std::unique_ptr<Node>& node : impl_->nodes) {
    if (node->failed()) names.push_back(node->name());
  }
  return names;
}

}  // namespace annulus::tools
