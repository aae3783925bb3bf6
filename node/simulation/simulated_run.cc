#include "node/simulation/simulated_run.h"

#include <algorithm>
#include <utility>

#include "node/simulation/sequential_service.h"
#include "services/entity/entity_protocol.h"
#include "statemachine/batch/router.h"

namespace annulus::tools {
namespace {

constexpr std::uint32_t kClients = 3;
constexpr std::uint32_t kFirstClientHost = SimulatedNodes::kHosts;
constexpr std::uint32_t kAllHosts = kFirstClientHost + kClients;
constexpr std::uint32_t kCommandsPerFault = 40;
constexpr std::uint32_t kCommandsPerClockJump = 16;

class SeededUser final : public SimulatedUser {
 public:
  explicit SeededUser(sim::Rng rng) : rng_(rng) {}

  std::int64_t between(std::int64_t first, std::int64_t last) override {
    CHECK(first <= last);
    // The size of the widest range wraps around to 0.
    const auto base = static_cast<std::uint64_t>(first);
    const std::uint64_t size = static_cast<std::uint64_t>(last) - base + 1;
    return static_cast<std::int64_t>(base + (size == 0 ? rng_.next() : rng_.below(size)));
  }
  std::chrono::sys_time<std::chrono::milliseconds> now() const override {
    return std::chrono::sys_time<std::chrono::milliseconds>(std::chrono::milliseconds(time_ms));
  }

  std::int64_t time_ms = 0;

 private:
  sim::Rng rng_;
};

/// Elections are frequent, because a deposed coordinator's proposals have to be rolled back.
sim::FaultWeights service_fault_weights() {
  using enum sim::FaultKind;
  sim::FaultWeights weights{};
  for (const sim::FaultKind kind : {kNodeLoss, kSendLoss, kMulticastLoss, kDuplicate, kReorder,
                                    kSlowNode, kPartition, kPause, kRestart, kPowerCut}) {
    weights[static_cast<std::size_t>(kind)] = 1;
  }
  weights[static_cast<std::size_t>(kElection)] = 8;
  return weights;
}

}  // namespace

SimulatedRun::SimulatedRun(const ServiceMaker& maker, const SimulationOptions& options,
                           SimulationReport& report)
    : maker_(maker),
      options_(options),
      report_(report),
      world_(report.seed, SimulatedNodes::kFrameBytes),
      rng_(world_.fork_rng()),
      routing_(std::make_shared<statemachine::RoutingServices>(
          statemachine::RoutingServices{simulated_services(maker, options)()})),
      nodes_(world_, clock_, simulated_services(maker, options), history_, report) {
  for (std::uint32_t host = kFirstClientHost; host < kAllHosts; ++host) {
    world_.network().attach({0x0a000101 + host, 7'000});
    transports_.push_back(world_.network().transport_of(host, false, 1U << 20U));
  }
  world_.set_base(
      std::vector(std::size_t{kAllHosts} * kAllHosts, sim::LinkQuality{.loss_ppm = 2'000}));
  world_.set_disk_pause_max(50 * kMicrosecond);
  world_.set_fault_handler([this](const sim::Fault& fault) { nodes_.on_fault(fault); });
  nodes_.start_all();
  start_clients();
}

void SimulatedRun::start_clients() {
  statemachine::ClientOptions options{.cluster = SimulatedNodes::kCluster,
                                      .sessions_max = 4,
                                      .buffer_bytes = 16U << 20U,
                                      .retransmit_after = 2 * kMillisecond,
                                      .deadline = 3'600 * kSecond};
  // RunHistory finds each call by its sequence, so no read may take one.
  options.reorders_reads = true;
  for (std::uint32_t client = 0; client < kClients; ++client) {
    options.epoch = rng_.next() | 1U;
    // One client leaves the routing to the replicas, as a program without the service's code does.
    options.routing = client != 0 && maker_.routes_in_clients ? routing_ : nullptr;
    options.reads = client == 1 ? statemachine::Reads::kOrdered : statemachine::Reads::kIndex;
    clients_.emplace_back(options, nodes_.members(), *transports_[client], history_);
    world_.add_stage(&clients_.back(), kFirstClientHost + client, kFirstClientHost + client);
  }
}

std::string SimulatedRun::run() {
  if (maker_.has_entities) plan(0, 0, statemachine::entity::tick_request(sim::true_time_ms(0)));
  if (!wait_for_rest()) return world_.failure().what();
  const Nanos duration = plan_faults();
  plan_commands(duration);
  world_.run([] { return false; }, world_.now() + duration);

  world_.heal();
  nodes_.start_all();
  // A proposal that was never decided stays in a replica's state until another takes its place.
  while (wait_for_rest() && history_.has_undecided()) plan(1, 0, last_command_);

  using enum sim::NetworkEvent;
  for (const sim::NetworkEvent event : {kLost, kLostInMulticast, kDroppedCut}) {
    report_.lost_packets += world_.network().count(event);
  }
  return world_.failure().what();
}

/// Returns the time from now until the last fault begins.
Nanos SimulatedRun::plan_faults() {
  std::vector<sim::Fault> faults =
      sim::plan_faults(rng_, {.weights = service_fault_weights(),
                              .count = options_.commands / kCommandsPerFault + 4,
                              .ends = kAllHosts,
                              .node_ends = SimulatedNodes::kHosts,
                              .acceptors = SimulatedNodes::kAcceptors,
                              .nodes = SimulatedNodes::kHosts,
                              .replicas = SimulatedNodes::kReplicas,
                              .durable = true,
                              .executing_stages = nodes_.engine_stages()});
  const Nanos duration = faults.back().start;
  // Every replica crashes at least once, late enough to have a state to recover.
  for (std::uint32_t host = SimulatedNodes::kAcceptors; host < SimulatedNodes::kHosts; ++host) {
    const Nanos down = rng_.between(duration / 4, duration / 8 * 7);
    const Nanos up = down + rng_.between(1, 30) * kMillisecond;
    faults.push_back({.kind = sim::FaultKind::kCrash, .start = down, .end = down, .a = host});
    faults.push_back({.kind = sim::FaultKind::kRestart, .start = up, .end = up, .a = host});
  }
  for (sim::Fault& fault : faults) {
    fault.start += world_.now();
    fault.end += world_.now();
    world_.plan(fault);
  }
  return duration;
}

void SimulatedRun::plan_commands(Nanos duration) {
  SeededUser user(rng_.fork());
  const std::uint32_t count = options_.commands;
  std::uint32_t client = 0;
  Nanos at = 0;
  for (std::uint32_t i = 1; i <= count; ++i) {
    // Commands come in bursts, so that batches keep several workers busy.
    if (rng_.below(3) == 0) {
      client = static_cast<std::uint32_t>(rng_.below(kClients));
      at = world_.now() + duration / count * i;
    }
    const std::int64_t span_ms = options_.clock_span.count();
    user.time_ms = sim::true_time_ms(at) + span_ms / count * i + span_ms % count * i / count;
    if (maker_.has_entities && (i == count || rng_.below(kCommandsPerClockJump) == 0)) {
      plan(client, at, statemachine::entity::tick_request(user.time_ms));
    }
    last_command_ = options_.generate(user);
    plan(client, at, last_command_);
  }
}

void SimulatedRun::plan(std::uint32_t client, Nanos at, std::string body) {
  if (body.size() > statemachine::kBodyBytesMax) {
    return world_.failure().set("no client can send a generated command of more than 32 MiB");
  }
  const bool is_read = is_read_only(*routing_->by_id[kSimulatedService], body);
  clients_[client].plan({at, std::move(body), is_read});
  world_.wake(kFirstClientHost + client);
}

bool SimulatedRun::wait_for_rest() {
  const auto is_at_rest = [this] {
    return std::ranges::all_of(clients_, &RecordingClient::is_idle) && nodes_.have_executed_all();
  };
  if (world_.run(is_at_rest, world_.now() + 20 * kSecond)) return true;
  world_.failure().set("the cluster has not caught up after 20 simulated seconds without faults");
  return false;
}

}  // namespace annulus::tools
