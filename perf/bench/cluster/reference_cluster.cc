#include "perf/bench/cluster/reference_cluster.h"

#include <sstream>
#include <thread>
#include <utility>

#include "dataplane/core_map.h"
#include "perf/bench/harness/counter_values.h"
#include "perf/bench/harness/process_usage.h"
#include "tools/cli/hub/hub_control.h"

namespace annulus::bench {
namespace {

void add_stage_times(const CounterValues& values, ServerWork& work) {
  constexpr std::string_view kPrefix = "stage.";
  for (const auto& [node, group, name, count] : values.all()) {
    if (!group.starts_with(kPrefix) || (name != "useful_cycles" && name != "idle_cycles")) continue;
    const double ns = static_cast<double>(count) / dataplane::TscClock::cycles_per_nano();
    work.polling_ns += ns;
    if (name == "useful_cycles")
      work.stage_ns[dataplane::role_of(group.substr(kPrefix.size()))] += ns;
  }
}

}  // namespace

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

annulus::Result<std::vector<ServerWork>> ReferenceCluster::work() const {
  const bool has_hub = servers_->config().transport == tools::TransportKind::kDpdk;
  std::vector<ServerWork> work;
  for (const tools::ServerConfig& server : servers_->config().servers) {
    CounterValues values;
    for (const std::string& node : server.nodes) {
      if (Status fetched = values.fetch(servers_->directory(), node); !fetched) {
        return fetched.error();
      }
    }
    add_stage_times(values, work.emplace_back());
    if (!has_hub) work.back().sent_bytes = static_cast<double>(values.sum("transport", "tx_bytes"));
  }
  if (Status added = has_hub ? add_hub_traffic(work) : Status{}; !added) return added.error();
  return work;
}

/// The nodes' own counters would include what stays within a server.
Status ReferenceCluster::add_hub_traffic(std::vector<ServerWork>& work) const {
  const auto counters = tools::tell_hub(servers_->directory() + "/hub", "counters");
  if (!counters) return counters.error();
  std::istringstream lines(counters.value());
  std::size_t port = 0;
  std::string name;
  for (double count = 0; lines >> port >> name >> count && port <= work.size();) {
    // The hub receives what a server sends.
    if (name == "rx_bytes") work[port - 1].sent_bytes = count;
  }
  return {};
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
