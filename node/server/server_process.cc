#include "node/server/server_process.h"

#include <algorithm>
#include <cstdio>
#include <set>

#include "dataplane/dpdk/dpdk.h"
#include "node/assembly/automatic_layout.h"
#include "node/assembly/host_lookup.h"
#include "node/assembly/local_channels.h"
#include "node/assembly/memory_need.h"
#include "node/assembly/proxy_threads.h"
#include "node/assembly/transports.h"
#include "node/config/exposure.h"
#include "node/server/folder_backup.h"
#include "node/server/group_watch.h"
#include "node/server/health/status_page.h"
#include "node/server/node_runner.h"
#include "node/server/predecessor.h"
#include "node/server/process/exit_status.h"
#include "node/server/process/process_log.h"
#include "node/server/process/signals.h"
#include "node/server/server_view.h"
#include "node/server/stored_data.h"
#include "node/server/telemetry/frame_tunnel.h"

namespace annulus::tools {
namespace {

/// A container may start before its name has been updated.
Status await_own_names(const ClusterConfig& cluster, const Server& server) {
  Status status = check_own_names(cluster, server);
  if (status) return status;
  const StopSignals signals;  // The first process of a container would otherwise ignore them.
  std::printf("%s: waits for its host name: %s\n", server.name.c_str(),
              status.error().message.c_str());
  std::fflush(stdout);
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(30);
  while (!status && std::chrono::steady_clock::now() < deadline && !signals.wait(100)) {
    status = check_own_names(cluster, server);
  }
  return status;
}

MetricsAddress metrics_address(const Config& config, const Server& server) {
  MetricsAddress address{metrics_endpoint(config, server.nodes)};
  const NodeConfig& first = server.nodes.front();
  for (const Server& other : servers_of(config.cluster)) {
    if (other.has(first.name)) break;
    if (on_same_machine(other.nodes.front(), first)) ++address.position;
  }
  return address;
}

/// Whether the driver has given up the DPDK port, which only a new process can open again.
bool port_has_failed(const dataplane::Registry& registry) {
  for (const dataplane::Registry::Group& group : registry.groups()) {
    for (std::size_t i = 0; group.stage == "device" && i < group.names.size(); ++i) {
      if (std::string_view(group.names[i]) == "failed") return group.values[i].get() != 0;
    }
  }
  return false;
}

class ServerProcess {
 public:
  ServerProcess(const Config& config, const Server& server, StartFlags flags)
      : config_(config), server_(server), flags_(std::move(flags)) {}
  ServerProcess(const ServerProcess&) = delete;
  ServerProcess& operator=(const ServerProcess&) = delete;
  ~ServerProcess() {
    // DPDK's telemetry thread runs until the process exits.
    static const auto* const kEmpty = new dataplane::Registry;
    if (has_tunnels()) (void)dataplane::serve_registry_on_telemetry(*kEmpty);
  }

  Status open(const dataplane::Host& host);
  /// Returns the exit status.
  int run();

 private:
  bool over_dpdk() const { return config_.cluster.transport == TransportKind::kDpdk; }
  bool has_tunnels() const { return backup_tunnel_ != nullptr; }
  Status open_network();
  void open_tunnel_to(const std::string& path, const std::string& query, TelemetryReply reply);
  void start_nodes(NodeKind kind);
  void serve_tools(std::chrono::milliseconds duration);
  void step();
  void step(NodeRunner& runner);
  void announce();
  void stop();

  const Config& config_;
  const Server& server_;
  const StartFlags flags_;
  std::vector<StartFlags> node_flags_;  // by node of `server_`
  const Server with_threads_ = with_proxy_threads(config_, server_);
  // Made before the transports: DPDK starts threads, which must inherit the signal mask.
  const StopSignals signals_;
  dataplane::Registry registry_;
  TransportStages transport_stages_{config_.process};  // The transports use it.
  // These two keep the DPDK port open for `channels_`.
  std::unique_ptr<TunnelServer> survey_tunnel_;
  std::unique_ptr<TunnelServer> backup_tunnel_;
  LocalChannels channels_;
  Transports transports_;  // by node of `with_threads_`, until it is started
  std::unique_ptr<Cores> cores_;
  RequestGuard guard_;
  std::unique_ptr<TelemetryServer> telemetry_;
  std::vector<std::unique_ptr<NodeRunner>> runners_;
  GroupWatch groups_{config_};
  StatusPage page_{registry_, [this] {
                     ClusterView view = view_from_server(config_.cluster, server_, runners_);
                     if (view.has_several_groups) view.groups = groups_.summary();
                     return view;
                   }};
  std::set<std::string> told_ready_;
  bool told_plan_ = false;
  bool told_all_ready_ = false;
  bool notified_ = false;
  bool stopping_ = false;
  bool failed_ = false;
  bool lacks_node_ = false;
};

Status ServerProcess::open_network() {
  std::vector<dataplane::Endpoint> tools;
  if (over_dpdk()) tools = tool_endpoints(config_.cluster, server_);
  auto opened = open_transports(config_.cluster, with_threads_, tools, &transport_stages_);
  if (!opened) return opened.error();
  transports_ = std::move(opened).value();
  channels_.connect(config_, with_threads_, transports_);
  if (!over_dpdk()) return {};
  backup_tunnel_ =
      std::make_unique<TunnelServer>(std::move(transports_[with_threads_.nodes.size()]));
  survey_tunnel_ = std::make_unique<TunnelServer>(std::move(transports_.back()));
  return dataplane::serve_registry_on_telemetry(registry_);
}

void ServerProcess::open_tunnel_to(const std::string& path, const std::string& query,
                                   TelemetryReply reply) {
  // The server seals whatever comes through the tunnel.
  const Status admitted = guard_.admit(path, query);
  if (!admitted) return reply.send(admitted.error().message, "text/plain", "403 Forbidden");
  if (query.starts_with(kSurveyTunnelQuery)) {
    return survey_tunnel_->accept(reply.release(), TunnelUse::kSurvey);
  }
  backup_tunnel_->accept(reply.release(),
                         path == kLogTunnelPath ? TunnelUse::kLog : TunnelUse::kBackup);
}

Status ServerProcess::open(const dataplane::Host& host) {
  Result<RequestGuard> guard = RequestGuard::open(config_.cluster);
  if (!guard) return guard.error();
  guard_ = std::move(guard).value();
  const ProcessConfig& process = config_.process;
  // A plan that fails is reported below.
  const auto planned = Cores::plan_nodes(server_.nodes, process, host);
  transport_stages_.has_one_thread = planned && planned.value()->stages_by_core().size() == 1;
  if (Status opened = open_network(); !opened) return opened;
  std::vector<Cores::Entry> running;
  for (const auto& [node, stage] : transport_stages_.opened) running.push_back({node, stage.get()});
  auto cores = Cores::plan_nodes(server_.nodes, process, host, running);
  if (!cores) return Error{config_.path + ": " + cores.error().message};
  cores_ = std::move(cores).value();
  cores_->add_counters(registry_);
  auto telemetry = TelemetryServer::open(registry_, server_.name, process.runtime,
                                         metrics_address(config_, server_));
  if (!telemetry) return telemetry.error();
  telemetry_ = std::move(telemetry).value();
  page_.publish_on(*telemetry_);
  if (has_tunnels()) {
    for (const std::string path : {kTunnelPath, kLogTunnelPath}) {
      telemetry_->answer_later(path, [this, path](const std::string& query, TelemetryReply reply) {
        open_tunnel_to(path, query, std::move(reply));
      });
    }
  }
  for (const std::string& warning : config_.warnings) {
    std::fprintf(stderr, "warning: %s\n", warning.c_str());
  }
  return cores_->start();
}

void ServerProcess::start_nodes(NodeKind kind) {
  for (std::size_t i = 0; i < server_.nodes.size(); ++i) {
    const NodeConfig& node = server_.nodes[i];
    if (node.kind != kind || stopping_) continue;
    auto context =
        std::make_unique<NodeContext>(config_, node, std::move(transports_[i]), node_flags_[i]);
    context->founding = founding_on_disk(config_.cluster, server_, node);
    context->channels = channels_.ends_of(node);
    for (std::size_t further = server_.nodes.size(); further < with_threads_.nodes.size();
         ++further) {
      if (with_threads_.nodes[further].name != node.name) continue;
      context->thread_transports.push_back(std::move(transports_[further]));
    }
    runners_.push_back(std::make_unique<NodeRunner>(
        std::move(context), SharedByNodes{*cores_, registry_, *telemetry_, guard_}));
  }
}

int ServerProcess::run() {
  const auto any_starts = [this] {
    return std::ranges::any_of(runners_, [](const auto& runner) {
      return runner->phase() == NodeRunner::Phase::kStarting && !runner->started();
    });
  };
  const auto all_ended = [this] {
    return std::ranges::all_of(
        runners_, [](const auto& runner) { return runner->phase() == NodeRunner::Phase::kEnded; });
  };
  for (const NodeConfig& node : server_.nodes) {
    node_flags_.push_back(flags_for(config_.cluster, server_, node, flags_));
  }
  const bool may_bootstrap =
      flags_.bootstrap || std::ranges::any_of(node_flags_, &StartFlags::bootstrap);
  // Acceptors come last: if another node cannot start, none has taken part in a bootstrap yet.
  start_nodes(NodeKind::kProxy);
  while (any_starts()) step();
  start_nodes(NodeKind::kReplica);
  while (may_bootstrap && any_starts()) step();
  start_nodes(NodeKind::kAcceptor);
  while (!all_ended()) step();
  // A service manager is not to start the process again if that cannot help.
  constexpr int kRemoved = 3;
  if (failed_ && std::ranges::all_of(runners_, &NodeRunner::removed_before_start)) return kRemoved;
  return failed_ ? 1 : 0;
}

/// A tool's frames have to move every millisecond. A step of the nodes costs far more, and a
/// continuous backup is always connected.
void ServerProcess::serve_tools(std::chrono::milliseconds duration) {
  const auto until = std::chrono::steady_clock::now() + duration;
  const auto moves_frames = [this] {
    return has_tunnels() && (survey_tunnel_->busy() || backup_tunnel_->busy());
  };
  do {
    const int wait_ms = moves_frames() ? 1 : static_cast<int>(duration.count());
    if (telemetry_->serve(stopping_ ? -1 : signals_.descriptor(), wait_ms)) return stop();
    if (has_tunnels()) {
      survey_tunnel_->poll();
      backup_tunnel_->poll();
    }
  } while (moves_frames() && std::chrono::steady_clock::now() < until);
}

void ServerProcess::step() {
  std::chrono::milliseconds wait = std::chrono::seconds(1);
  for (const auto& runner : runners_) wait = std::min(wait, runner->next_step_in());
  serve_tools(wait);
  if (!stopping_ && over_dpdk() && port_has_failed(registry_)) {
    print_error(server_.name + " stops, because its port has failed");
    failed_ = true;
    stop();
  }
  for (const auto& runner : runners_) step(*runner);
  const bool has_master = std::ranges::any_of(runners_, &NodeRunner::is_master);
  for (const auto& runner : runners_) runner->set_beside_master(has_master);
  page_.poll();
  if (stopping_) stop();
  if (!stopping_ && runners_.size() == server_.nodes.size()) announce();
  std::fflush(stdout);
}

void ServerProcess::step(NodeRunner& runner) {
  if (runner.phase() == NodeRunner::Phase::kEnded) return;
  runner.step();
  const bool is_open = runner.phase() == NodeRunner::Phase::kFounding ||
                       runner.phase() == NodeRunner::Phase::kServing;
  if (is_open && !std::exchange(told_plan_, true)) {
    std::printf("%s", cores_->text().c_str());
    if (telemetry_->metrics().port != 0) {
      std::printf("metrics http://%s/metrics\n", to_string(telemetry_->metrics()).c_str());
    }
  }
  if (runner.ready() && server_.nodes.size() > 1 && told_ready_.insert(runner.name()).second) {
    std::printf("%s: serves\n", runner.name().c_str());
  }
  if (runner.phase() != NodeRunner::Phase::kEnded) return;
  if (!runner.outcome()) {
    failed_ = true;
    // A server is complete without a node that the operator has removed.
    if (!runner.removed_before_start()) {
      lacks_node_ = true;
      registry_.add({runner.name(), "cluster", kFailedGauge, [] { return std::uint64_t{1}; }});
    }
    std::fflush(stdout);
    print_error(runner.outcome().error().message);
  }
  if (runner.failed_to_start()) stop();
  const bool others_run = std::ranges::any_of(
      runners_, [](const auto& each) { return each->phase() != NodeRunner::Phase::kEnded; });
  if (stopping_ || !others_run) return;
  std::printf("%s%s\n", runner.name().c_str(), kEndedAlone);
}

/// A proxy serves only once other servers run. A service manager waits for that only if the process
/// has no other node, so that servers can be started one after another.
void ServerProcess::announce() {
  const bool has_members = server_.has(NodeKind::kAcceptor) || server_.has(NodeKind::kReplica);
  bool running = false;
  bool ready = !lacks_node_;
  bool started = true;
  for (const auto& runner : runners_) {
    if (runner->phase() == NodeRunner::Phase::kEnded) continue;
    running = true;
    ready = ready && runner->ready();
    started = started && (runner->started() || (has_members && runner->kind() == NodeKind::kProxy));
  }
  if (running && started && !std::exchange(notified_, true)) notify_ready();
  if (running && ready && !std::exchange(told_all_ready_, true)) std::printf("ready\n");
}

/// The proxies stop first, because their last commands may need the other nodes. Each step calls
/// this again.
void ServerProcess::stop() {
  stopping_ = true;
  const bool has_proxy = std::ranges::any_of(runners_, [](const auto& runner) {
    return runner->kind() == NodeKind::kProxy && runner->phase() != NodeRunner::Phase::kEnded;
  });
  for (const auto& runner : runners_) {
    if (!has_proxy || runner->kind() == NodeKind::kProxy) runner->stop();
  }
}

}  // namespace

int run_server(const Config& config, const Server& server, StartFlags flags) {
  ignore_hangup();
  const dataplane::Host host = host_of(config.cluster, server);
  Config laid_out = config;
  laid_out.process = with_automatic_layout(config, server, host);
  // A thread takes its memory policy from the one that starts it, so this precedes the first.
  const Status settled = settle_process(server.nodes, laid_out.process, host);
  start_process_log();
  if (!settled) std::fprintf(stderr, "warning: %s\n", settled.error().message.c_str());
  const std::vector<std::string> faults = exposure_faults(config, server.nodes);
  for (const std::string& fault : faults) print_error(fault);
  if (!faults.empty()) return 1;
  const std::string memory = memory_warning(config, {&server, 1});
  if (!memory.empty()) std::fprintf(stderr, "warning: %s\n", memory.c_str());
  if (const Status found = await_own_names(config.cluster, server); !found) {
    return exit_status(found.error());
  }
  await_predecessor(config, server);
  if (const Status own = flags.join ? Status() : expect_own_disks(config.cluster, server); !own) {
    return exit_status(own.error());
  }
  const Result<dataplane::Descriptor> claim = claim_device(config, server);
  if (!claim) return exit_status(claim.error());
  if (flags.automatic) {
    if (const Status restored = restore_empty_replicas(config, server); !restored) {
      return exit_status(restored.error());
    }
    flags.restored = folder_backup_instance(config);
  }
  ServerProcess process(laid_out, server, std::move(flags));
  if (const Status opened = process.open(host); !opened) return exit_status(opened.error());
  return process.run();
}

}  // namespace annulus::tools
