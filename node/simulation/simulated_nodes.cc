#include "node/simulation/simulated_nodes.h"

#include <algorithm>
#include <string>
#include <utility>

#include "node/assembly/role_options.h"
#include "node/assembly/version_support.h"
#include "recovery/log/acceptor_log.h"

namespace annulus::tools {
namespace {

constexpr std::uint32_t kSimulatedDeliveriesMax = 16;
constexpr std::uint64_t kLogBlocks = recovery::kLogBlocksAt + 1'024;
constexpr std::uint64_t kCheckpointBlocks = 262'144;
constexpr std::array<std::uint32_t, SimulatedNodes::kReplicas> kWorkersOfReplica{1, 2, 4};

/// The store reports to a plain function, which finds the run's failure here.
thread_local sim::Failure* failure_of_run = nullptr;

void on_replica_report(const std::string& text) {
  for (const char* crash : {"the head of a checkpoint is torn", "holds no intact checkpoint"}) {
    if (text.find(crash) != std::string::npos) return;
  }
  failure_of_run->set("a replica reports: " + text);
}

ClusterConfig small_cluster() {
  ClusterConfig cluster{.id = SimulatedNodes::kCluster,
                        .durability = Durability::kDisk,
                        .group = {0xe0000001, 7'000}};
  cluster.limits = {.window = 16,
                    .retain = consensus::kUndecidedMax,
                    .retain_mb = 4,
                    .sessions = 64,
                    .session_memory_mb = 256};
  for (std::uint32_t host = 0; host < SimulatedNodes::kHosts; ++host) {
    const auto kind = host < SimulatedNodes::kAcceptors ? NodeKind::kAcceptor : NodeKind::kReplica;
    cluster.nodes.push_back(
        {kind, consensus::NodeId{host + 1}, to_string(kind), {0x0a000001 + host, 7'000}});
  }
  return cluster;
}

}  // namespace

/// Passes a learner's deliveries on to its engine, and shows them to the history.
class SimulatedNodes::DeliveryRecorder final : public dataplane::Stage {
 public:
  DeliveryRecorder(RunHistory& history, ReplicaNodeOptions::DeliveryRing& to_engine)
      : history_(history), to_engine_(to_engine) {}

  dataplane::PollResult poll(Nanos /*now*/, std::uint32_t /*budget*/) override {
    std::uint32_t work = 0;
    for (; from_learner.front() != nullptr && to_engine_.room() != 0; ++work) {
      history_.on_delivery(*from_learner.front());
      CHECK(to_engine_.push(std::move(*from_learner.front())));
      from_learner.pop();
    }
    return {work, kNever};
  }
  const char* name() const override { return "recorder"; }

  ReplicaNodeOptions::DeliveryRing from_learner{kSimulatedDeliveriesMax};

 private:
  RunHistory& history_;
  ReplicaNodeOptions::DeliveryRing& to_engine_;
};

SimulatedNodes::SimulatedNodes(sim::World& world, const consensus::HostClock& clock,
                               ServiceFactory services, RunHistory& history,
                               SimulationReport& report)
    : world_(world),
      clock_(clock),
      services_(std::move(services)),
      versions_(versions_of(services_())),
      history_(history),
      report_(report),
      cluster_(small_cluster()),
      members_(ring_configuration(cluster_)),
      engine_stages_(kReplicas) {
  failure_of_run = &world.failure();
  for (std::uint32_t host = 0; host < kHosts; ++host) {
    CHECK(world.network().attach(cluster_.nodes[host].address) == host);
    hosts_[host].platter = std::make_shared<sim::Platter>(
        host < kAcceptors ? kLogBlocks : kCheckpointBlocks, sim::DiskQuality{}, world.fork_rng());
  }
}

SimulatedNodes::~SimulatedNodes() {
  for (std::uint32_t host = 0; host < kHosts; ++host) stop(host);
  failure_of_run = nullptr;
}

void SimulatedNodes::start_all() {
  for (std::uint32_t host = 0; host < kHosts; ++host) start(host);
}

void SimulatedNodes::start(std::uint32_t host, recovery::StartFrom from) {
  Host& machine = hosts_[host];
  if (machine.transport != nullptr) return;
  ++machine.starts;
  world_.network().revive(host);
  machine.transport = world_.network().transport_of(host, false, 1U << 20U);
  CHECK(machine.transport->join(members_.group).ok());
  auto disk = std::make_unique<sim::SimDisk>(machine.platter, world_, world_.failure(), [] {});
  machine.disk = disk.get();
  const NodeSetup setup{.cluster = cluster_,
                        .ring = members_,
                        .node = cluster_.nodes[host],
                        .transport = *machine.transport,
                        .bootstrap = machine.starts == 1,
                        .workers = host < kAcceptors ? 1 : kWorkersOfReplica[host - kAcceptors],
                        .process = {.speculate_writes = "on"},
                        .service_versions = versions_,
                        .start_from = from};
  const auto services = [&] {
    Services made = services_();
    machine.service = made[kSimulatedService].get();
    return made;
  };
  NodeMachine simulated{.clock = &clock_,
                        .disk = std::move(disk),
                        .tell_of_log = [](const std::string&) {},
                        .epoch = machine.starts,
                        .touches_memory = false,
                        .adjust_acceptor = [&](auto& options) { adjust_acceptor(options); },
                        .adjust_replica = [&](auto& options) { adjust_replica(host, options); }};
  machine.node = make_node(setup, services, std::move(simulated)).value();
  add_stages(host);
  world_.set_disk(host);
  world_.wake(host);
}

void SimulatedNodes::adjust_acceptor(consensus::AcceptorNodeOptions& options) {
  options.coordinator.ticks.reader = nullptr;
  options.coordinator.submit = {32, 32};
  options.coordinator.replica_gone = 4 * kMillisecond;
  options.coordinator.founding_random = world_.fork_rng().next() | 1U;
}

void SimulatedNodes::adjust_replica(std::uint32_t host, ReplicaNodeOptions& options) {
  options.learner.report = on_replica_report;
  options.learner.divergence_advice.clear();  // RunChecker finds the cause.
  // The history knows only what the run's clients send, so replicas must propose nothing.
  options.drives_timers = false;
  options.engine.session_idle = 3'600 * kSecond;
  options.engine.limits = {.logs = false};
  options.engine.stopwatch = nullptr;  // A seed must repeat its run, so no real time may count.

  options.deliveries_max = kSimulatedDeliveriesMax;
  options.replies_max = 64;
  options.engine.batches_per_balance = 32;
  options.engine.install_bytes_per_turn = 4'096;
  options.engine.audit_period = 10 * kMillisecond;
  options.recovery.store = {.replay_bytes = 8U << 10U,
                            .cut_bytes_least = 8U << 10U,
                            .pack_bytes = 64U << 10U,
                            .tell = on_replica_report};
  options.recovery.transfer.probe_after = kMillisecond;
  options.recovery.transfer.log_bytes = 4U << 20U;
  options.recovery.transfer.far_behind_bytes = 16U << 10U;
  options.recovery.on_fallback = [this, host](recovery::StartFrom next) {
    world_.after_turn([this, host, next] {
      stop(host);
      start(host, next);
    });
  };
  options.tap = [this, host](auto& to_engine) -> ReplicaNodeOptions::DeliveryRing& {
    hosts_[host].recorder = std::make_unique<DeliveryRecorder>(history_, to_engine);
    return hosts_[host].recorder->from_learner;
  };
}

void SimulatedNodes::add_stages(std::uint32_t host) {
  Host& machine = hosts_[host];
  if (host < kAcceptors) {
    world_.add_stage(machine.node->acceptor(), host, host);
    return;
  }
  const auto add = [&](dataplane::Stage& stage, bool is_never_busy, std::uint32_t end) {
    return world_.add_stage(
        &machine.turns.emplace_back(world_, stage, is_never_busy, world_.fork_rng()), host, end);
  };
  statemachine::Engine& engine = *machine.node->worker();
  add(*machine.node->stages().front(), true, host);
  world_.add_stage(machine.recorder.get(), host, sim::kNoEnd);
  engine_stages_[host - kAcceptors] = add(engine, true, sim::kNoEnd);
  for (dataplane::Stage* worker : engine.other_workers()) add(*worker, false, sim::kNoEnd);
}

void SimulatedNodes::on_fault(const sim::Fault& fault) {
  switch (fault.kind) {
    case sim::FaultKind::kCrash:
      return crash(fault.a);
    case sim::FaultKind::kPowerCut:
      for (std::uint32_t host = 0; host < kHosts; ++host) crash(host);
      return;
    case sim::FaultKind::kRestart:
      return start(fault.a);
    case sim::FaultKind::kElection:
      if (const auto& node = hosts_[fault.a].node) node->acceptor()->start_election();
      return world_.wake(fault.a);
    default:
      return;
  }
}

void SimulatedNodes::crash(std::uint32_t host) {
  if (hosts_[host].transport != nullptr) ++report_.crashes;
  stop(host);
}

void SimulatedNodes::stop(std::uint32_t host) {
  Host& machine = hosts_[host];
  if (machine.transport == nullptr) return;
  world_.crash(host, 0);
  world_.bury(host);
  machine.disk->lose_power();
  if (const statemachine::Engine* engine = machine.node->worker()) {
    const statemachine::WorkerCounters& counters = engine->counters();
    report_.rollbacks += counters[statemachine::WorkerCounter::kRolledBack].get();
    report_.recoveries += counters[statemachine::WorkerCounter::kStatesInstalled].get();
  }
  machine.turns.clear();
  machine.recorder.reset();
  machine.node.reset();
  machine.transport.reset();
}

bool SimulatedNodes::have_executed_all() const {
  return std::ranges::all_of(std::span(hosts_).subspan(kAcceptors), [this](const Host& machine) {
    statemachine::Engine& engine = *machine.node->worker();
    return engine.executed() >= history_.decided_last() && machine.node->learner()->current() &&
           engine.storage().phase == statemachine::StorageLink::Phase::kRunning;
  });
}

const statemachine::Service& SimulatedNodes::service(std::uint32_t replica) const {
  return *hosts_[kAcceptors + replica].service;
}

}  // namespace annulus::tools
