#include "node/assembly/memory_need.h"

#include <algorithm>
#include <format>

#include "dataplane/cpu_quota.h"
#include "node/assembly/automatic_layout.h"
#include "node/assembly/node.h"
#include "node/assembly/role_options.h"
#include "node/assembly/transports.h"

namespace annulus::tools {
namespace {

// The pools reserve far more address space than a server touches, so these terms are measured.
/// The code, the stacks and the fixed tables of a process.
constexpr std::uint64_t kProcessMb = 48;
/// The packets that an acceptor has received, and the frames that wait for its links.
constexpr std::uint64_t kAcceptorPacketsMb = 32;
/// The sessions of a replica, and its cached replies.
constexpr std::uint64_t kSessionsMb = 8;
constexpr std::uint64_t kWorkerMb = 8;
constexpr std::uint64_t kProxyThreadMb = 32;
/// Each key class has a partly filled block for its tail, in each of three cuts.
constexpr std::uint64_t kTailBlocksMb = 96;
/// The operating system gets so much, and this share of the rest for page tables and sockets.
constexpr std::uint64_t kSystemMb = 64;
constexpr std::uint64_t kSystemShare = 32;

/// The B-tree has neither a headroom nor exports, but its segments are half empty after a split.
std::uint64_t store_need_mb(const ServiceConfig& service) {
  return (service.name == "btree" ? 2 : kMemoryPerLimit) * service.memory_mb;
}

std::uint64_t replica_need_mb(const ClusterConfig& cluster, const ProcessConfig& process,
                              const NodeConfig& node) {
  const Limits& limits = cluster.limits;
  std::uint64_t mb = kSessionsMb + kWorkerMb * workers_of(process, node) +
                     (std::uint64_t{learner_window(limits)} * limits.value_bytes >> 20U);
  if (!node.directory.empty()) {
    mb += kTailBlocksMb +
          (recovery::unwritten_bytes_max(recovery_options(cluster, node).store) >> 20U);
  }
  for (const ServiceConfig& service : cluster.services) mb += store_need_mb(service);
  return mb;
}

std::uint64_t node_need_mb(const ClusterConfig& cluster, const ProcessConfig& process,
                           const NodeConfig& node) {
  if (node.kind == NodeKind::kReplica) return replica_need_mb(cluster, process, node);
  if (node.kind == NodeKind::kProxy) return kProxyThreadMb * process.proxy_threads;
  return kAcceptorPacketsMb +
         ((retained_bytes(cluster.limits) + 2 * undecided_bytes(cluster.limits)) >> 20U);
}

}  // namespace

std::uint64_t needed_memory_mb(const Config& config, std::span<const Server> servers) {
  std::uint64_t mb = 0;
  for (const Server& server : servers) {
    const ProcessConfig process =
        with_automatic_layout(config, server, host_of(config.cluster, server));
    mb += kProcessMb;
    for (const NodeConfig& node : server.nodes) mb += node_need_mb(config.cluster, process, node);
  }
  return mb + kSystemMb + mb / kSystemShare;
}

std::string memory_warning(const Config& config, std::span<const Server> servers) {
  const auto has_data = [](const Server& server) { return server.has(NodeKind::kReplica); };
  if (std::ranges::none_of(servers, has_data)) return "";
  const std::uint64_t needed_mb = needed_memory_mb(config, servers);
  const std::uint64_t machine_mb = dataplane::machine_memory_bytes() >> 20U;
  if (needed_mb <= machine_mb) return "";
  const bool is_cgroup = dataplane::memory_limit_bytes() >> 20U == machine_mb;
  return std::format(
      "with their buffers and an export, the limits 'memory_mb' in [[services]] need up to {} MiB "
      "here, but {} {} MiB, so the kernel may kill the process before writes are refused; lower "
      "'memory_mb'{}. See \"Sizing\" in the manual",
      needed_mb, is_cgroup ? "the cgroup's memory limit is" : "this machine has", machine_mb,
      is_cgroup ? ", or raise the limit of the container, or MemoryHigh and MemoryMax of the "
                  "systemd unit"
                : "");
}

}  // namespace annulus::tools
