#include "node/cluster.h"

#include <sys/random.h>

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <optional>
#include <thread>

#include "consensus/proposer.h"
#include "node/log_file.h"
#include "node/partitions.h"
#include "recovery/uring_disk.h"

namespace annulus::tools {
namespace {

// In-process addresses are only names.
constexpr std::uint32_t kNetwork = 0x0a000000;  // 10.0.0.0
constexpr std::uint16_t kPort = 4'000;
constexpr std::uint32_t kFirstReplica = 101;
constexpr std::uint32_t kFirstClient = 201;
constexpr dataplane::Endpoint kGroup{0xef0a0001, kPort};  // 239.10.0.1

NodeConfig node_config(NodeKind kind, std::uint32_t id, std::uint32_t number) {
  NodeConfig node;
  node.kind = kind;
  node.id = consensus::NodeId{id};
  node.name = to_string(kind) + std::to_string(number);
  node.address = {kNetwork + id, kPort};
  return node;
}

Status expect_execution_mode(const std::string& name) {
  if (statemachine::find_execution_mode(name) != nullptr) return {};
  std::string known;
  for (const std::string& each : statemachine::execution_mode_names()) known += " " + each;
  return Error{"'" + name + "' is not an execution mode; it must be one of:" + known};
}

/// Whether the replicas of each partition have answered at the same instance.
bool at_one_instance(const std::vector<statemachine::StateHashes>& hashes) {
  std::map<consensus::PartitionMask, consensus::Instance> instances;
  return std::ranges::all_of(hashes, [&](const statemachine::StateHashes& one) {
    return instances.try_emplace(one.partitions, one.executed).first->second == one.executed;
  });
}

}  // namespace

Cluster::Cluster(const ClusterOptions& options)
    : process_(options.process),
      workers_(options.workers),
      clients_max_(options.clients_max),
      services_(options.services),
      gated_(options.gated) {
  CHECK(getrandom(&config_.id, sizeof config_.id, 0) == sizeof config_.id);
  config_.mode = options.mode;
  config_.durability = options.mode == Mode::kSmr ? options.durability : Durability::kMemory;
  config_.transport = TransportKind::kLocal;
  config_.dissemination = options.dissemination;
  if (options.dissemination == consensus::Dissemination::kMulticast) config_.group = kGroup;
  config_.mtu = options.mtu;
  config_.limits = options.limits;
  config_.services = options.service_names;
  const bool smr = options.mode == Mode::kSmr;
  for (std::uint32_t i = 0; smr && i < options.acceptors; ++i) {
    NodeConfig node = node_config(NodeKind::kAcceptor, 1 + i, 1 + i);
    if (options.durability == Durability::kDisk) {
      node.directory = options.directory + "/" + node.name;
    }
    node.log_mb = options.log_mb;
    config_.nodes.push_back(std::move(node));
  }
  config_.partitions = smr ? options.partitions : 1;
  for (std::uint32_t i = 0; i < options.replicas * config_.partitions; ++i) {
    NodeConfig node = node_config(NodeKind::kReplica, kFirstReplica + i, 1 + i);
    if (config_.partitions > 1) {
      node.partitions = consensus::PartitionMask{std::uint64_t{1} << i / options.replicas};
    }
    if (config_.durability == Durability::kDisk)
      node.directory = options.directory + "/" + node.name;
    config_.nodes.push_back(std::move(node));
  }
  ring_ = ring_configuration(config_);
  std::vector<dataplane::Endpoint> endpoints;
  for (const NodeConfig& node : config_.nodes) endpoints.push_back(node.address);
  for (std::uint32_t i = 0; i < clients_max_; ++i) {
    endpoints.push_back({kNetwork + kFirstClient + i, kPort});
  }
  switch_ = std::make_unique<dataplane::LocalSwitch>(endpoints,
                                                     dataplane::LocalOptions{.mtu = config_.mtu});
}

Result<std::unique_ptr<Cluster>> Cluster::create(const ClusterOptions& options) {
  if (!options.services || options.replicas == 0 ||
      (options.mode == Mode::kSmr && options.acceptors % 2 == 0)) {
    return Error{
        "a cluster needs a service factory, at least one replica, and an odd number of "
        "acceptors; " +
        std::to_string(options.replicas) + " replicas and " + std::to_string(options.acceptors) +
        " acceptors were requested"};
  }
  if (Status known = expect_execution_mode(options.process.execution); !known) {
    return known.error();
  }
  if (options.durability == Durability::kDisk && options.directory.empty()) {
    return Error{"durability disk needs a directory for the acceptors' logs"};
  }
  std::unique_ptr<Cluster> cluster(new Cluster(options));
  if (Status found = cluster->find_logs(); !found) return found.error();
  if (Status made = cluster->make_nodes(); !made) return made.error();
  return cluster;
}

Cluster::~Cluster() {
  stop();
  // Frames in flight refer to the nodes' memory and lie in the switch's links.
  switch_->clear();
}

/// An existing log says which cluster this is, and that it is no new one.
Status Cluster::find_logs() {
  if (config_.durability == Durability::kMemory) return {};
  for (const NodeConfig& node : config_.nodes) {
    if (node.kind != NodeKind::kAcceptor || !std::filesystem::exists(log_path(node))) continue;
    auto disk = recovery::UringDisk::open_to_read(log_path(node));
    if (!disk) return disk.error();
    const auto identity = recovery::read_identity(**disk);
    if (!identity) return identity.error();
    config_.id = identity->cluster;
    bootstrap_ = false;
  }
  return bootstrap_ ? expect_logs(config_) : Status{};
}

Result<std::unique_ptr<Node>> Cluster::make(std::uint32_t index, const ServiceFactory& services) {
  const NodeConfig& node = config_.nodes[index];
  // An earlier start may have ended before all logs were made.
  const bool first =
      node.kind == NodeKind::kAcceptor && !node.directory.empty() && log_expected(node);
  return make_node({.cluster = config_,
                    .ring = ring_,
                    .node = node,
                    .transport = switch_->transport(index),
                    .bootstrap = bootstrap_ || first,
                    .workers = workers_ != 0 ? workers_ : workers_of(process_, node),
                    .execution = process_.execution,
                    .recovery = process_.recovery,
                    .speculation = process_.speculation,
                    .verify_state = process_.verify_state,
                    .compress = process_.compress,
                    .reads = process_.reads},
                   services);
}

/// Those that have something on disk each by a thread of its own: to read it is what takes time.
Status Cluster::make_nodes() {
  const auto count = static_cast<std::uint32_t>(config_.nodes.size());
  for (std::uint32_t i = 0; i < count && config_.group.port != 0; ++i) {
    if (Status joined = switch_->transport(i).join(config_.group); !joined) return joined;
  }
  std::vector<std::optional<Result<std::unique_ptr<Node>>>> made(count);
  {
    std::vector<std::jthread> threads;
    for (std::uint32_t i = 0; i < count; ++i) {
      // Whoever makes services need not expect to be called by several threads at once.
      const bool replica = config_.nodes[i].kind == NodeKind::kReplica;
      const auto services = std::make_shared<Services>(replica ? services_() : Services());
      const auto make_one = [this, &made, i, services] {
        made[i].emplace(make(i, [&] { return std::move(*services); }));
      };
      if (config_.durability == Durability::kDisk) {
        threads.emplace_back(make_one);
      } else {
        make_one();
      }
    }
  }
  for (auto& node : made) {
    if (!*node) return node->error();
    nodes_.push_back(std::move(*node).value());
    nodes_.back()->add_counters(registry_);
  }
  return {};
}

Cluster::ClientPlace Cluster::next_client() {
  CHECK(clients_ < clients_max_);
  const std::uint32_t nodes = switch_->size() - clients_max_;
  ClientPlace place{switch_->transport(nodes + clients_++),
                    client_options(config_, consensus::kNoNode, process_.compress, process_.reads)};
  if (place.options.map == nullptr) place.options.map = make_partition_map(config_, services_);
  return place;
}

statemachine::Client& Cluster::make_client(
    statemachine::CompletionSink& sink,
    const std::function<void(statemachine::ClientOptions&)>& adjust) {
  ClientPlace place = next_client();
  if (adjust) adjust(place.options);
  stage_clients_.push_back(
      std::make_unique<statemachine::Client>(place.options, ring_, place.transport, sink));
  const std::string name = "client" + std::to_string(clients_);
  registry_.add(name, "transport", place.transport.counters());
  add_client_counters(registry_, name, *stage_clients_.back());
  return *stage_clients_.back();
}

statemachine::PartitionedClient& Cluster::make_partitioned_client(
    statemachine::CompletionSink& sink,
    const std::function<void(statemachine::ClientOptions&)>& adjust) {
  ClientPlace place = next_client();
  if (adjust) adjust(place.options);
  partitioned_clients_.push_back(std::make_unique<statemachine::PartitionedClient>(
      place.options, ring_, place.transport, sink));
  const std::string name = "client" + std::to_string(clients_);
  registry_.add(name, "transport", place.transport.counters());
  add_client_counters(registry_, name, *partitioned_clients_.back());
  return *partitioned_clients_.back();
}

statemachine::BlockingClient& Cluster::make_blocking_client() {
  const ClientPlace place = next_client();
  blocking_clients_.push_back(std::make_unique<statemachine::BlockingClient>(
      place.options, ring_, place.transport, clock_));
  return *blocking_clients_.back();
}

Status Cluster::add_proxy(const dataplane::Endpoint& listen, const std::string& password_file) {
  dataplane::LocalTransport& transport = next_client().transport;
  NodeConfig node = node_config(NodeKind::kProxy, kFirstClient + clients_ - 1, clients_);
  node.listen = listen;
  node.password_file = password_file;
  auto made =
      make_node({.cluster = config_, .ring = ring_, .node = node, .transport = transport}, {});
  if (!made) return made.error();
  nodes_.push_back(std::move(made).value());
  nodes_.back()->add_counters(registry_);
  return {};
}

void Cluster::add_stage(const std::string& name, dataplane::Stage& stage) {
  own_stages_.push_back({name, &stage});
  registry_.add(name, std::string("stage.") + stage.name(), stage.stage_counters());
}

Gate& Cluster::gate(const std::string& node) {
  CHECK(gates_.contains(node));
  return gates_.at(node);
}

std::vector<Cores::Entry> Cluster::node_stages() {
  std::vector<Cores::Entry> entries = Cores::entries(nodes_);
  for (Cores::Entry& entry : entries) {
    if (!gated_) break;
    gated_stages_.push_back(std::make_unique<GatedStage>(*entry.stage, gates_[entry.node]));
    entry.stage = gated_stages_.back().get();
    // What the core counts is the gate's.
    registry_.add(entry.node, std::string("stage.") + entry.stage->name(),
                  entry.stage->stage_counters());
  }
  return entries;
}

Status Cluster::start() {
  std::vector<Cores::Entry> entries = node_stages();
  entries.insert(entries.end(), own_stages_.begin(), own_stages_.end());
  auto cores = Cores::plan(std::move(entries), process_, dataplane::this_host());
  if (!cores) return cores.error();
  cores_ = std::move(cores).value();
  cores_->add_counters(registry_);
  cores_->start();
  return {};
}

Status Cluster::restart_replica(const std::string& name) {
  const NodeConfig* config = config_.find(name);
  if (config == nullptr || config->kind != NodeKind::kReplica || !cores_) {
    return Error{
        "'" + name +
        "' is not a replica of this cluster, or the cluster is not running; its nodes are: " +
        config_.names()};
  }
  const auto index = static_cast<std::uint32_t>(config - config_.nodes.data());
  auto made = make(index, services_);
  if (!made) return made.error();
  stop();
  cores_->remove_counters(registry_);
  retired_cores_.push_back(std::move(cores_));
  for (auto& stage : gated_stages_) retired_stages_.push_back(std::move(stage));
  gated_stages_.clear();
  switch_->clear();
  registry_.remove(name);
  retired_.push_back(std::exchange(nodes_[index], std::move(made).value()));
  nodes_[index]->add_counters(registry_);
  if (gated_) gates_[name].open();
  return start();
}

void Cluster::stop() {
  if (cores_) cores_->stop();
}

std::uint64_t Cluster::replicas_apart() const {
  std::uint64_t first = 0;
  std::uint64_t last = ~std::uint64_t{0};
  for (const std::unique_ptr<Node>& node : nodes_) {
    if (node->worker() == nullptr) continue;
    const std::uint64_t executed = raw(node->worker()->executed());
    first = std::max(first, executed);
    last = std::min(last, executed);
  }
  return first - last;
}

Result<std::vector<statemachine::StateHashes>> Cluster::state_hashes(Nanos patience) {
  // Replicas order values of their own, so one may move on even while no client writes. Under a
  // steady load no number of attempts would be enough.
  constexpr int kAttempts = 8;
  const Nanos until = clock_.now() + patience;
  for (int attempt = 1;; ++attempt) {
    auto hashes = state_hashes_by(until);
    if (!hashes || at_one_instance(*hashes) || attempt == kAttempts) return hashes;
  }
}

/// Each replica answers at the instance that the furthest has reached now, or at a later one.
Result<std::vector<statemachine::StateHashes>> Cluster::state_hashes_by(Nanos until) {
  struct Asked {
    statemachine::Worker* worker;
    consensus::PartitionMask partitions;
    std::uint64_t ticket = 0;
  };
  std::vector<Asked> asked;
  // Of each partition, for what concerns others is not executed.
  std::map<consensus::PartitionMask, consensus::Instance> furthest;
  for (std::size_t i = 0; i < nodes_.size(); ++i) {
    statemachine::Worker* const worker = nodes_[i]->worker();
    if (worker == nullptr) continue;
    asked.push_back({worker, config_.nodes[i].partitions});
    consensus::Instance& most = furthest[asked.back().partitions];
    most = std::max(most, worker->executed());
  }
  for (Asked& one : asked) one.ticket = one.worker->ask_state_hashes(furthest[one.partitions]);
  std::vector<statemachine::StateHashes> hashes(asked.size());
  for (std::size_t i = 0; i < asked.size(); ++i) {
    while (!asked[i].worker->state_hashes(asked[i].ticket, hashes[i])) {
      if (clock_.now() > until) {
        return Error{"replica " + std::to_string(i + 1) + " has executed " +
                     std::to_string(raw(asked[i].worker->executed())) +
                     " instances and did not reach instance " +
                     std::to_string(raw(furthest[asked[i].partitions])) +
                     " in time; its 'learner' counters show what it is waiting for"};
      }
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    }
    hashes[i].partitions = asked[i].partitions;
  }
  return hashes;
}

}  // namespace annulus::tools
