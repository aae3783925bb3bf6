#include "node/embedding/cluster_layout.h"

#include <sys/random.h>

#include "statemachine/execution/parallelizers/parallelizer.h"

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

}  // namespace

Status check_cluster_options(const ClusterOptions& options) {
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
  const ProcessConfig& process = options.process;
  if (std::ranges::count(speculate_writes_names(), process.speculate_writes) == 0) {
    return Error{"speculate_writes is '" + process.speculate_writes +
                 "'; it must be one of: auto on off"};
  }
  if (std::ranges::count(speculate_writes_names(), process.race) == 0) {
    return Error{"race is '" + process.race + "'; it must be one of: auto on off"};
  }
  if (process.batch_commands == 0 || process.batch_commands > statemachine::kCommandsPerBatchMax) {
    return Error{"batch_commands is " + std::to_string(process.batch_commands) +
                 "; it must be from 1 to " + std::to_string(statemachine::kCommandsPerBatchMax)};
  }
  if (options.durability == Durability::kDisk && options.directory.empty()) {
    return Error{"durability disk needs a directory for the acceptors' logs"};
  }
  return {};
}

ClusterConfig local_cluster_config(const ClusterOptions& options) {
  ClusterConfig config;
  CHECK(getrandom(&config.id, sizeof config.id, 0) == sizeof config.id);
  config.mode = options.mode;
  config.durability = options.mode == Mode::kSmr ? options.durability : Durability::kMemory;
  config.transport = TransportKind::kLocal;
  config.dissemination = options.dissemination;
  if (options.dissemination == consensus::Dissemination::kMulticast) config.group = kGroup;
  config.mtu = options.mtu;
  config.hash_tags = options.hash_tags;
  config.limits = options.limits;
  config.services = options.service_names;
  const bool smr = options.mode == Mode::kSmr;
  for (std::uint32_t i = 0; smr && i < options.acceptors; ++i) {
    NodeConfig node = node_config(NodeKind::kAcceptor, 1 + i, 1 + i);
    if (options.durability == Durability::kDisk) {
      node.directory = options.directory + "/" + node.name;
    }
    node.log_mb = options.log_mb;
    config.nodes.push_back(std::move(node));
  }
  config.partitions = smr ? options.partitions : 1;
  for (std::uint32_t i = 0; i < options.replicas * config.partitions; ++i) {
    NodeConfig node = node_config(NodeKind::kReplica, kFirstReplica + i, 1 + i);
    if (config.partitions > 1) {
      node.partitions = consensus::PartitionMask{std::uint64_t{1} << i / options.replicas};
    }
    if (config.durability == Durability::kDisk && options.checkpoints) {
      node.directory = options.directory + "/" + node.name;
    }
    config.nodes.push_back(std::move(node));
  }
  return config;
}

std::vector<dataplane::Endpoint> local_endpoints(const ClusterConfig& config,
                                                 std::uint32_t clients) {
  std::vector<dataplane::Endpoint> endpoints;
  for (const NodeConfig& node : config.nodes) endpoints.push_back(node.address);
  for (std::uint32_t i = 0; i < clients; ++i) {
    endpoints.push_back({kNetwork + kFirstClient + i, kPort});
  }
  return endpoints;
}

NodeConfig local_proxy_config(std::uint32_t client) {
  return node_config(NodeKind::kProxy, kFirstClient + client, 1 + client);
}

}  // namespace annulus::tools
