#include "node/simulation/simulated_nodes.h"

#include <algorithm>
#include <deque>
#include <optional>
#include <string>
#include <utility>

#include "consensus/stages/acceptor_node.h"
#include "consensus/stages/learner_node.h"
#include "node/assembly/version_support.h"
#include "node/simulation/world/worker_turns.h"
#include "recovery/log/acceptor_log.h"
#include "recovery/recovery_roles.h"
#include "recovery/store/state_file.h"
#include "statemachine/execution/engine.h"

namespace annulus::tools {
namespace {

constexpr std::uint32_t kWindow = 16;
constexpr std::uint32_t kLearnerWindow = 64;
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

consensus::NodeId id_of_host(std::uint32_t host) { return consensus::NodeId{host + 1}; }

statemachine::EngineOptions small_engine(std::uint32_t host, std::uint64_t epoch) {
  statemachine::EngineOptions options;
  options.node = id_of_host(host);
  options.epoch = epoch;
  options.sessions = {.sessions_max = 64, .segments_max = 256};
  options.session_idle = 3'600 * kSecond;
  options.replies.replica = static_cast<std::uint16_t>(host - SimulatedNodes::kAcceptors);
  options.replies.frame_bytes_max = SimulatedNodes::kFrameBytes;
  options.limits.logs = false;
  options.workers = kWorkersOfReplica[options.replies.replica];
  options.speculate = statemachine::Speculate::kEverything;
  options.batches_in_flight = 16;
  options.batches_per_balance = 32;
  options.install_bytes_per_turn = 4'096;
  options.audit_period = 10 * kMillisecond;
  return options;
}

recovery::RecoveryOptions frequent_checkpoints(std::uint64_t epoch) {
  recovery::RecoveryOptions options;
  options.store.replay_bytes = options.store.cut_bytes_least = 8U << 10U;
  options.store.pack_bytes = 64U << 10U;
  options.store.tell = on_replica_report;
  options.transfer.chunk_bytes = consensus::fragment_bytes(SimulatedNodes::kFrameBytes);
  options.transfer.epoch = epoch;
  options.transfer.probe_after = kMillisecond;
  options.transfer.log_bytes = 4U << 20U;
  options.transfer.far_behind_bytes = 16U << 10U;
  return options;
}

}  // namespace

/// Passes a learner's deliveries on to its engine, and shows them to the history.
class DeliveryRecorder final : public dataplane::Stage {
 public:
  explicit DeliveryRecorder(RunHistory& history) : history_(history) {}

  dataplane::PollResult poll(Nanos /*now*/, std::uint32_t /*budget*/) override {
    std::uint32_t work = 0;
    for (; from_learner.front() != nullptr && to_engine.room() != 0; ++work) {
      history_.on_delivery(*from_learner.front());
      CHECK(to_engine.push(std::move(*from_learner.front())));
      from_learner.pop();
    }
    return {work, kNever};
  }
  const char* name() const override { return "recorder"; }

  dataplane::SpscRing<consensus::Delivery> from_learner{16};
  dataplane::SpscRing<consensus::Delivery> to_engine{16};

 private:
  RunHistory& history_;
};

struct SimulatedNodes::Acceptor {
  std::unique_ptr<recovery::AcceptorLog> log;
  std::optional<consensus::AcceptorNode> node;
};

struct SimulatedNodes::Replica {
  Replica(const statemachine::EngineOptions& options, Services made, RunHistory& history)
      : services(std::move(made)),
        recorder(history),
        replies(64, options.workers),
        engine(options, {nullptr, services[kSimulatedService].get()},
               {recorder.to_engine, replies, proposals, &state}) {}

  Services services;
  consensus::StateExchange state;
  DeliveryRecorder recorder;
  consensus::ReplyRings replies;
  dataplane::SpscRing<consensus::Proposal> proposals{4};
  statemachine::Engine engine;
  std::optional<consensus::LearnerNode> learner;
  std::deque<sim::WorkerTurns> turns;
};

SimulatedNodes::SimulatedNodes(sim::World& world, const consensus::HostClock& clock,
                               ServiceFactory services, RunHistory& history,
                               SimulationReport& report)
    : world_(world),
      clock_(clock),
      services_(std::move(services)),
      support_(version_support(versions_of(services_()))),
      history_(history),
      report_(report),
      engine_stages_(kReplicas) {
  failure_of_run = &world.failure();
  members_.group = {0xe0000001, 7'000};
  members_.dissemination = consensus::Dissemination::kMulticast;
  for (std::uint32_t host = 0; host < kHosts; ++host) {
    const dataplane::Endpoint endpoint{0x0a000001 + host, 7'000};
    CHECK(world.network().attach(endpoint) == host);
    if (host < kAcceptors) {
      members_.acceptors.push_back({id_of_host(host), endpoint});
    } else {
      members_.learners.push_back({id_of_host(host), endpoint});
    }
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
  if (host < kAcceptors) {
    start_acceptor(host, std::move(disk));
  } else {
    start_replica(host, std::move(disk), from);
  }
  world_.set_disk(host);
  world_.wake(host);
}

void SimulatedNodes::start_acceptor(std::uint32_t host, std::unique_ptr<sim::SimDisk> disk) {
  Host& machine = hosts_[host];
  consensus::AcceptorNodeOptions options;
  options.acceptor.retain = consensus::kUndecidedMax;
  options.acceptor.undecided_bytes = std::uint64_t{kWindow} * options.value_bytes_max;
  options.acceptor.retain_bytes = 4 * options.acceptor.undecided_bytes;
  options.acceptor.fragment_bytes = consensus::fragment_bytes(kFrameBytes);
  options.coordinator.fragment_bytes = options.acceptor.fragment_bytes;
  options.coordinator.window = kWindow;
  options.coordinator.learner_window = kLearnerWindow;
  options.coordinator.submit = {32, 32};
  options.coordinator.replica_gone = 4 * kMillisecond;
  options.coordinator.founding_versions = support_.newest;
  options.coordinator.founding_random = world_.fork_rng().next() | 1U;
  options.coordinate = host == 0 && machine.starts == 1;
  options.clock = &clock_;

  const recovery::LogIdentity identity{kCluster, id_of_host(host), 1};
  if (machine.starts == 1) CHECK(recovery::AcceptorLog::format(*disk, identity, 0).ok());
  auto log = recovery::AcceptorLog::open(std::move(disk), identity,
                                         {.value_bytes_max = options.value_bytes_max,
                                          .keeps_max = options.acceptor.retain,
                                          .undecided_max = kWindow,
                                          .tell = [](const std::string&) {}});
  CHECK(log.ok());
  Acceptor& acceptor = *(machine.acceptor = std::make_unique<Acceptor>());
  acceptor.log = std::move(log).value();
  options.identity = {kCluster, 0, id_of_host(host), acceptor.log->epoch()};
  options.identity.support = support_;
  acceptor.node.emplace(options, members_, *machine.transport, acceptor.log.get());
  world_.add_stage(&*acceptor.node, host, host);
}

void SimulatedNodes::start_replica(std::uint32_t host, std::unique_ptr<sim::SimDisk> disk,
                                   recovery::StartFrom from) {
  Host& machine = hosts_[host];
  statemachine::EngineOptions engine = small_engine(host, machine.starts);
  engine.support = support_;
  Replica& replica = *(machine.replica = std::make_unique<Replica>(engine, services_(), history_));

  recovery::RecoveryOptions storage = frequent_checkpoints(machine.starts);
  storage.start_from = from;
  storage.on_fallback = [this, host](recovery::StartFrom next) {
    world_.after_turn([this, host, next] {
      stop(host);
      start(host, next);
    });
  };
  auto file = recovery::open_state_file(std::move(disk), {kCluster, id_of_host(host)},
                                        storage.store, replica.engine);
  CHECK(file.ok());

  consensus::LearnerNodeOptions options;
  options.identity = {kCluster, 0, id_of_host(host), machine.starts};
  options.identity.support = support_;
  options.learner.window = kLearnerWindow;
  options.durable = true;
  options.report = on_replica_report;
  replica.learner.emplace(
      options, members_, *machine.transport,
      consensus::LearnerNode::Rings{
          replica.recorder.from_learner, replica.replies, replica.proposals, &replica.state,
          recovery::recovery_roles(replica.engine.storage(), std::move(file).value(), storage),
          &replica.engine.wants_proposed()});

  const auto add = [&](dataplane::Stage& stage, bool is_never_busy, std::uint32_t end) {
    return world_.add_stage(
        &replica.turns.emplace_back(world_, stage, is_never_busy, world_.fork_rng()), host, end);
  };
  add(*replica.learner, true, host);
  world_.add_stage(&replica.recorder, host, sim::kNoEnd);
  engine_stages_[host - kAcceptors] = add(replica.engine, true, sim::kNoEnd);
  for (dataplane::Stage* worker : replica.engine.other_workers()) add(*worker, false, sim::kNoEnd);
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
      if (const auto& acceptor = hosts_[fault.a].acceptor) acceptor->node->start_election();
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
  if (machine.replica != nullptr) {
    const statemachine::WorkerCounters& counters = machine.replica->engine.counters();
    report_.rollbacks += counters[statemachine::WorkerCounter::kRolledBack].get();
    report_.recoveries += counters[statemachine::WorkerCounter::kStatesInstalled].get();
  }
  machine.acceptor.reset();
  machine.replica.reset();
  machine.transport.reset();
}

bool SimulatedNodes::have_executed_all() const {
  return std::ranges::all_of(std::span(hosts_).subspan(kAcceptors), [this](const Host& machine) {
    statemachine::Engine& engine = machine.replica->engine;
    return engine.executed() >= history_.decided_last() && machine.replica->learner->current() &&
           engine.storage().phase == statemachine::StorageLink::Phase::kRunning;
  });
}

const statemachine::Service& SimulatedNodes::service(std::uint32_t replica) const {
  return *hosts_[kAcceptors + replica].replica->services[kSimulatedService];
}

}  // namespace annulus::tools
