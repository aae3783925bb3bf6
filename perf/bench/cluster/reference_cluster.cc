#include "perf/bench/cluster/reference_cluster.h"

#include <thread>
#include <utility>

#include "perf/bench/harness/process_usage.h"

namespace annulus::bench {

annulus::Result<std::unique_ptr<ReferenceCluster>> ReferenceCluster::start(
    tools::ProcessClusterOptions options, const tools::StopSignals& signals) {
  options.disk = true;
  options.secret = true;
  options.mtu = kMtu;
  options.replicas = tools::kDevServers;
  auto servers = tools::LocalServers::start(options, signals);
  if (!servers) return servers.error();
  return std::make_unique<ReferenceCluster>(std::move(servers).value());
}

std::vector<pid_t> ReferenceCluster::pids() const {
  std::vector<pid_t> pids;
  for (const auto& server : servers_->config().servers) pids.push_back(servers_->pid(server.name));
  return pids;
}

/// A replica that catches up uses CPU time, and a checkpoint writes. The wait for the CPU is short,
/// because servers that have cores to themselves may poll while they are idle.
Status ReferenceCluster::settle() const {
  constexpr Nanos kInterval = 40 * kMillisecond;
  constexpr std::uint64_t kIdleBytesMax = 256 << 10;  // Ticks are logged too.
  Nanos used_before = 0;
  std::uint64_t written_before = 0;
  for (Nanos waited = 0; waited < 10 * kSecond; waited += kInterval) {
    Nanos used = 0;
    std::uint64_t written = 0;
    for (const pid_t server : pids()) {
      const auto bytes = bytes_written_by(server);
      if (!bytes) return bytes.error();
      written += *bytes;
      used += cpu_time_of(server);
    }
    const bool computes = used - std::exchange(used_before, used) > kInterval / 5;
    const bool writes = written - std::exchange(written_before, written) > kIdleBytesMax;
    if (!writes && (!computes || waited > kSecond / 4)) break;
    std::this_thread::sleep_for(std::chrono::nanoseconds(kInterval));
  }
  return {};
}

Status ReferenceCluster::verify(const ReadBack& read_back) const {
  if (Status read = read_back(ports().front()); !read) return read;
  return expect_agreement(*servers_);
}

Status ReferenceCluster::expect_agreement(const tools::LocalServers& servers) {
  const auto agree = servers.replicas_agree();
  if (!agree) return agree.error();
  if (agree.value()) return {};
  return Error{"the replicas differ: these figures are void, and this is a bug"};
}

}  // namespace annulus::bench
