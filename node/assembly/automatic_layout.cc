#include "node/assembly/automatic_layout.h"

#include <algorithm>
#include <array>

#include "consensus/coordinator/submit_streams.h"
#include "dataplane/dpdk/dpdk.h"
#include "dataplane/hosts/host_id.h"
#include "node/assembly/node.h"
#include "node/assembly/transports.h"

namespace annulus::tools {
namespace {

// Each stage's share of a server's busy time, in percent, for GET, SET, ZADD and a script.
constexpr double kProxyCost = 40;
constexpr double kWorkerCost = 26;
constexpr double kAcceptorCost = 20;
constexpr double kTransportCost = 7;
constexpr double kLearnerCost = 7;  // with its storage stage
/// A learner that writes checkpoints itself has long turns, so their stage gets a core sooner than
/// its cost alone would earn it.
constexpr double kStorageBonus = 5;
/// This one is chosen, not measured. It gives a server of 16 cores a sender for each of two peers,
/// and one of 32 cores enough for the long replies of its workers.
constexpr double kSendingCost = 23;

/// Each of these still owns several key classes, which the balancing of the load needs.
constexpr std::uint32_t kAutomaticWorkersMax = 32;
/// More senders would be faster than a learner that also opens the acknowledgements, so the next
/// thread for sending becomes the replica's transport stage.
constexpr std::uint32_t kSendersOfLoneLearner = 4;
/// More of them would outrun a link of 100 Gbit/s.
constexpr std::uint32_t kSendingThreadsMax = 7;
/// The kernel, which does the work of TCP and the disks, keeps one of so many cores.
constexpr std::uint32_t kCoresPerKernelCore = 8;

/// Work that further threads can share.
struct SharedWork {
  double cost = 0;
  std::uint32_t nodes = 0;  // Each of them needs a core for a further thread.
  std::uint32_t threads_max = 1;
  std::uint32_t threads = 1;
  std::uint32_t other_threads = 0;  // of other stages, which do the work while it has no thread

  double load() const { return cost / (threads + other_threads); }
};

/// Gives one core after the other to the work whose threads are busiest.
void share_cores(std::uint32_t cores, std::span<SharedWork> all) {
  std::uint32_t used = 0;
  for (const SharedWork& work : all) used += work.nodes * work.threads;
  while (true) {
    SharedWork* busiest = nullptr;
    for (SharedWork& work : all) {
      if (work.nodes == 0 || work.threads >= work.threads_max || used + work.nodes > cores)
        continue;
      if (busiest == nullptr || work.load() > busiest->load()) busiest = &work;
    }
    if (busiest == nullptr) return;
    ++busiest->threads;
    used += busiest->nodes;
  }
}

std::uint32_t cores_for_stages(const dataplane::Host& host) {
  std::uint32_t cores = host.best_cpus;
  if (host.quota > 0) cores = std::min(cores, static_cast<std::uint32_t>(host.quota));
  return cores <= 1 ? 1 : cores - std::max(cores / kCoresPerKernelCore, 1U);
}

std::uint32_t count_nodes(const Server& server, NodeKind kind) {
  return static_cast<std::uint32_t>(std::ranges::count(server.nodes, kind, &NodeConfig::kind));
}

/// All nodes and threads of a DPDK server have to fit its port.
std::uint32_t proxy_threads_max(const ClusterConfig& cluster, const Server& server) {
  const std::uint32_t proxies = count_nodes(server, NodeKind::kProxy);
  if (proxies == 0) return kProxyThreadsMax;
  // Each thread is a proposer. A quarter of what the coordinator can take is left to native clients
  // and later servers.
  const auto proposers_per_thread = static_cast<std::uint32_t>(
      std::ranges::count(cluster.nodes, NodeKind::kProxy, &NodeConfig::kind));
  const std::uint32_t most = std::clamp(
      consensus::SubmitOptions().proposers_max * 3 / 4 / std::max(proposers_per_thread, 1U), 1U,
      kProxyThreadsMax);
  if (cluster.transport != TransportKind::kDpdk) return most;
  const std::size_t taken = server.nodes.size() + kServerToolEndpoints;
  const std::size_t left = std::max<std::size_t>(dataplane::kDpdkRolesMax, taken) - taken;
  return std::min(1 + static_cast<std::uint32_t>(left) / proxies, most);
}

/// Returns 0 if [cores] names no CPUs for the server's proxies.
std::uint32_t named_cpus_per_proxy(const ProcessConfig& process, const Server& server) {
  const auto proxy = std::ranges::find(server.nodes, NodeKind::kProxy, &NodeConfig::kind);
  return proxy == server.nodes.end() ? 0 : named_cpus(process, proxy->name, "proxy");
}

/// Loopback addresses belong to one machine even if they differ.
bool shares_machine(const ClusterConfig& cluster, const Server& server,
                    const dataplane::Host& host) {
  const bool is_loopback = dataplane::is_loopback(server.nodes.front().address.address);
  return host.processes != 1 || (is_loopback && server.nodes.size() != cluster.nodes.size());
}

ProcessConfig with_stages(const Config& config, const Server& server, const dataplane::Host& host) {
  ProcessConfig process = config.process;
  const std::uint32_t threads_max = process.automatic_proxy_threads
                                        ? proxy_threads_max(config.cluster, server)
                                        : process.proxy_threads;
  if (process.automatic_proxy_threads) {
    process.proxy_threads = std::clamp(named_cpus_per_proxy(process, server), 1U, threads_max);
  }
  if (!process.cores.empty() || shares_machine(config.cluster, server, host)) return process;

  const std::uint32_t replicas = count_nodes(server, NodeKind::kReplica);
  const bool stores = config.cluster.durability == Durability::kDisk;
  const bool has_port = config.cluster.transport == TransportKind::kDpdk;
  const bool has_member = replicas + count_nodes(server, NodeKind::kAcceptor) != 0;
  // The second thread of an acceptor is its transport stage, and that of a learner its storage
  // stage.
  std::array<SharedWork, 5> all{{
      {kProxyCost, count_nodes(server, NodeKind::kProxy), threads_max, process.proxy_threads},
      {kWorkerCost, replicas, kAutomaticWorkersMax},
      {kAcceptorCost + kTransportCost, count_nodes(server, NodeKind::kAcceptor), 2},
      {kLearnerCost + kStorageBonus, replicas, stores ? 2U : 1U},
      {.cost = kSendingCost,
       .nodes = has_port && has_member ? 1U : 0U,
       .threads_max = kSendingThreadsMax,
       .threads = 0,
       .other_threads = 1},
  }};
  share_cores(cores_for_stages(host), all);
  const auto& [proxy, worker, acceptor, learner, sender] = all;
  process.proxy_threads = proxy.threads;
  process.automatic_workers = worker.threads;
  if (acceptor.threads > 1) process.cores.emplace("transport", "auto");
  if (learner.threads > 1) process.cores.emplace("storage", "auto");
  if (sender.threads != 0) {
    process.cores.emplace("sender", "auto");
    process.automatic_senders = sender.threads;
  }
  const auto replica = std::ranges::find(server.nodes, NodeKind::kReplica, &NodeConfig::kind);
  if (replica != server.nodes.end() && sender.threads > kSendersOfLoneLearner) {
    process.cores.emplace(replica->name + ".transport", "auto");
    --process.automatic_senders;
  }
  // Stages on different cores would pass the claim of a common receive queue around in every turn.
  const std::uint32_t pollers = acceptor.nodes + learner.nodes + proxy.nodes * proxy.threads;
  if (has_port && pollers + worker.nodes <= cores_for_stages(host)) {
    process.automatic_rx_queues = pollers;
  }
  return process;
}

}  // namespace

ProcessConfig with_automatic_layout(const Config& config, const Server& server,
                                    const dataplane::Host& host) {
  ProcessConfig process = with_stages(config, server, host);
  if (shares_machine(config.cluster, server, host)) return process;
  // A plan that fails is reported by whoever starts the cores.
  const auto cores = Cores::plan_nodes(server.nodes, process, host);
  process.has_cpu_for_each_stage = cores && cores.value()->has_cpu_for_each_stage();
  return process;
}

}  // namespace annulus::tools
