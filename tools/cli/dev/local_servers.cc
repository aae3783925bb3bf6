#include "tools/cli/dev/local_servers.h"

#include <algorithm>
#include <chrono>
#include <csignal>
#include <thread>

#include "node/assembly/transports.h"
#include "node/server/process/signals.h"
#include "node/server/state_answer.h"
#include "tools/cli/dev/dev.h"

namespace annulus::tools {

LocalServers::LocalServers(ReservedPorts ports, ProcessCluster cluster)
    : ports_(std::move(ports)),
      cluster_(std::move(cluster)),
      ring_(ring_configuration(config())),
      client_node_(extra_client(config(), directory())),
      family_(directory(), SIGKILL) {}

Result<std::unique_ptr<LocalServers>> LocalServers::start(ProcessClusterOptions options,
                                                          const StopSignals& signals) {
  ReservedPorts ports(kDevServers);
  options.servers = true;
  options.port = ports.first();
  options.hub_ports_more = 1;
  auto prepared = ProcessCluster::prepare(options);
  if (!prepared) return prepared.error();
  std::unique_ptr<LocalServers> servers(
      new LocalServers(std::move(ports), std::move(prepared).value()));
  if (Status started = servers->cluster_.start(servers->family_, signals); !started) {
    return started.error();
  }
  return servers;
}

Result<statemachine::Client*> LocalServers::make_client(
    statemachine::CompletionSink& sink,
    const std::function<void(statemachine::ClientOptions&)>& adjust) {
  auto opened = open_transport(config(), client_node_);
  if (!opened) return opened.error();
  transport_ = std::move(opened).value();
  transport_->register_counters(registry_, kClient);
  statemachine::ClientOptions options = client_options(config(), consensus::kNoNode);
  if (adjust) adjust(options);
  client_ = std::make_unique<statemachine::Client>(options, ring_, *transport_, sink);
  return client_.get();
}

Status LocalServers::run_client(dataplane::Stage& stage) {
  dataplane::Host host = host_of(config(), client_node_);
  host.process = host.processes++;  // The client is one more process beside the servers.
  auto cores = Cores::plan({{kClient, &stage}}, cluster_.config().process, host);
  if (!cores) return cores.error();
  cores_ = std::move(cores).value();
  registry_.add(kClient, std::string("stage.") + stage.name(), stage.stage_counters());
  cores_->add_counters(registry_);
  return cores_->start();
}

void LocalServers::stop_client() {
  cores_.reset();
  client_.reset();
  transport_.reset();
}

Status LocalServers::restart(const Server& server, const StopSignals& signals) {
  while (family_.pid(server.name) != 0) {
    if (family_.reap().empty() && signals.wait(10)) return Error{"interrupted"};
  }
  family_.start(server.name, cluster_.arguments(server, /*bootstrap=*/false));
  const auto watch = [&]() -> Status {
    Status watched = watch_start(family_, config());
    if (!watched || family_.pid(server.name) != 0) return watched;
    return Error{server.name + " exited after its restart"};
  };
  for (const NodeConfig& node : server.nodes) {
    if (node.kind != NodeKind::kProxy) continue;
    Status served = wait_until_served(node.listen, signals, served_within_s(config()), watch);
    if (!served) return served;
  }
  return family_.write_pids();
}

Result<bool> LocalServers::replicas_agree() const {
  std::vector<std::string> replicas;
  for (const NodeConfig& node : config().nodes) {
    if (node.kind == NodeKind::kReplica) replicas.push_back(node.name);
  }
  std::vector<StateTold> states(replicas.size());
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(60);
  while (true) {
    const Status fetched = fetch_states(directory(), replicas, states);
    if (fetched) break;
    if (std::chrono::steady_clock::now() > deadline) {
      return Error{"the replicas cannot be compared after 60 s: " + fetched.error().message};
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  }
  return std::ranges::all_of(states, [&](const StateTold& state) {
    return state.kept == state.recomputed && state.recomputed == states.front().recomputed;
  });
}

std::vector<std::uint16_t> LocalServers::redis_ports() const {
  std::vector<std::uint16_t> ports;
  for (const NodeConfig& node : config().nodes) {
    if (node.kind == NodeKind::kProxy) ports.push_back(node.listen.port);
  }
  return ports;
}

std::vector<pid_t> LocalServers::pids() const {
  std::vector<pid_t> pids = {family_.pid("hub")};
  for (const Server& server : servers_of(config())) pids.push_back(family_.pid(server.name));
  std::erase(pids, 0);
  return pids;
}

}  // namespace annulus::tools
