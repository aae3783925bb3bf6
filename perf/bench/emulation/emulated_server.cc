#include "perf/bench/emulation/emulated_server.h"

#include <algorithm>
#include <numeric>

#include "node/assembly/automatic_layout.h"
#include "node/assembly/proxy_threads.h"

namespace annulus::bench {
namespace {

/// A file takes memory only as far as it is written.
constexpr std::size_t kStateFileBytesMax = std::size_t{64} << 30U;

dataplane::Host host_with_cores(std::uint32_t cores) {
  dataplane::Host host{.online = std::vector<std::uint32_t>(cores), .best_cpus = cores};
  std::iota(host.online.begin(), host.online.end(), 0);
  host.cpus = host.online;
  return host;
}

}  // namespace

EmulatedServer::EmulatedServer(const tools::Config& config, tools::Server server,
                               const EmulationOptions& options, const consensus::HostClock& clock)
    : config_(config),
      server_(std::move(server)),
      host_(host_with_cores(options.cores)),
      clock_(clock) {
  config_.process = tools::with_automatic_layout(config, server_, host_);
  if (options.workers != 0) config_.process.automatic_workers = options.workers;
  with_threads_ = tools::with_proxy_threads(config_, server_);
}

dataplane::DpdkConfig EmulatedServer::port() const {
  return tools::port_config(config_.cluster, config_.process, with_threads_.nodes,
                            tools::kServerToolEndpoints);
}

std::uint32_t EmulatedServer::roles() const {
  return static_cast<std::uint32_t>(with_threads_.nodes.size()) + tools::kServerToolEndpoints;
}

Status EmulatedServer::start(EmulatedNetwork& network, const Drives& drives,
                             std::uint32_t dpdk_memory_mib, dataplane::Registry& registry) {
  drives_ = drives;
  state_file_ = std::make_shared<dataplane::Mapping>(kStateFileBytesMax);
  if (Status opened = open_port(network, dpdk_memory_mib); !opened) return opened;
  std::vector<tools::Cores::Entry> running;
  for (const auto& [node, stage] : transport_stages_.opened) running.push_back({node, stage.get()});
  auto cores = tools::Cores::plan_nodes(server_.nodes, config_.process, host_, running);
  if (!cores) return cores.error();
  cores_ = std::move(cores).value();
  for (std::size_t i = 0; i < server_.nodes.size(); ++i) {
    if (Status started = start_node(i, registry); !started) return started;
    cores_->attach(*nodes_.back());
  }
  return {};
}

/// The old replica gets no more turns, but stays, because its disk may still have events.
Status EmulatedServer::restart_replica(EmulatedCores& cores, dataplane::Registry& registry) {
  const auto replica =
      std::ranges::find_if(nodes_, [](const auto& node) { return node->worker() != nullptr; });
  const std::vector<dataplane::Stage*> old = (*replica)->stages();
  if (Status started = start_node(replica - nodes_.begin(), registry); !started) return started;
  const std::vector<dataplane::Stage*> fresh = nodes_.back()->stages();
  CHECK(fresh.size() == old.size());
  for (std::size_t i = 0; i < old.size(); ++i) cores.replace_stage(old[i], fresh[i]);
  return {};
}

/// The endpoints of the tools stay unused, but they take their share of the port's queue.
Status EmulatedServer::open_port(EmulatedNetwork& network, std::uint32_t dpdk_memory_mib) {
  with_threads_.nodes.front().dpdk.memory_mib = dpdk_memory_mib;
  const std::vector endpoints = tools::tool_endpoints(config_.cluster, server_);
  auto opened =
      tools::open_transports(config_.cluster, with_threads_, endpoints, &transport_stages_);
  if (!opened) return opened.error();
  transports_ = std::move(opened).value();
  std::vector<std::uint16_t> udp_ports;
  for (const auto& transport : transports_) udp_ports.push_back(transport->endpoint().port);
  tools_.push_back(std::move(transports_.back()));
  channels_.connect(config_, with_threads_, transports_);
  return network.connect(port(), std::move(udp_ports));
}

Status EmulatedServer::start_node(std::size_t index, dataplane::Registry& registry) {
  const tools::NodeConfig& node = server_.nodes[index];
  const bool is_proxy = node.kind == tools::NodeKind::kProxy;
  std::vector<dataplane::Transport*> thread_transports;
  for (std::size_t i = server_.nodes.size(); is_proxy && i < with_threads_.nodes.size(); ++i) {
    thread_transports.push_back(transports_[i].get());
  }
  tools::NodeMachine machine{.clock = &clock_};
  if (node.kind == tools::NodeKind::kAcceptor && drives_.log != nullptr) {
    machine.disk = std::make_unique<EmulatedDisk>(
        *drives_.log, std::make_shared<dataplane::Mapping>(std::size_t{node.log_mb} << 20U));
  } else if (node.kind == tools::NodeKind::kReplica && drives_.state != nullptr) {
    machine.disk = std::make_unique<EmulatedDisk>(*drives_.state, state_file_);
  }
  const tools::LocalChannels::Ends ends = channels_.ends_of(node);
  auto made =
      tools::make_node({.cluster = config_.cluster,
                        .ring = is_proxy ? client_members_ : members_,
                        .node = node,
                        .transport = *transports_[index],
                        .bootstrap = true,
                        .workers = tools::workers_of(config_.process, node),
                        .process = config_.process,
                        .feeds = ends.feeds,
                        .thread_transports = thread_transports,
                        .local_replies = ends.replies,
                        .local_reads = ends.reads},
                       tools::service_factory(config_.cluster.services), std::move(machine));
  if (!made) return made.error();
  tools::Node& started = *nodes_.emplace_back(std::move(made).value());
  started.add_counters(registry);
  if (started.worker() != nullptr) engine_ = started.worker();
  return {};
}

}  // namespace annulus::bench
