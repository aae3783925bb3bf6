#include "tests/sim/cluster/probed_servers.h"

#include <algorithm>
#include <cstring>
#include <optional>
#include <string>

#include "consensus/stages/learner_node.h"
#include "consensus/wire/group_feed.h"
#include "node/simulation/world/disk.h"
#include "node/simulation/world/host_clock.h"
#include "recovery/log/acceptor_log.h"

namespace annulus::sim {
namespace {

constexpr std::uint64_t kProbedCluster = 0x1ea5e;
constexpr std::uint32_t kProbedFrameBytes = 1'472;
constexpr std::uint32_t kProbedValueBytesMax = 4'096;
constexpr std::uint32_t kProbedBuffers = 1U << 20U;
constexpr std::uint64_t kProbedLogBlocks = 65'536;

/// The acceptors have the first ends and nodes of the world, and the replicas the next.
Endpoint probed_endpoint(std::uint32_t end) { return {0x0a000001 + end, 7'000}; }
consensus::NodeId probed_id(std::uint32_t end) { return consensus::NodeId{1 + end}; }

}  // namespace

/// The members are in the order that lets each buffer outlive those who refer to it.
struct ProbedServers::Server {
  Server(World& world, std::uint32_t index, const Endpoint& replica, OrderLedger& ledger, Rng rng)
      : clock([&world] { return world.now(); }), probe(index, replica, ledger, rng) {}

  SimHostClock clock;
  std::vector<std::unique_ptr<SimTransport>> transports;  // of all starts, which the feed may use
  consensus::GroupFeed feed;
  OrderProbe probe;
  consensus::ReplyRings replies{2};
  std::shared_ptr<Platter> platter;
  SimDisk* disk = nullptr;  // The log owns it.
  bool has_started = false;
  std::unique_ptr<recovery::AcceptorLog> log;
  std::optional<consensus::AcceptorNode> acceptor;
  std::optional<consensus::LearnerNode> learner;
};

ProbedServers::ProbedServers(std::uint32_t count, Nanos round_trip, bool uses_leases, Rng rng)
    : rng_(rng),
      round_trip_(round_trip),
      uses_leases_(uses_leases),
      world_(rng_.next(), kProbedFrameBytes, World::Cores::kOwn) {
  ledger_.payload = payload_pool_.allocate();
  std::memset(ledger_.payload.mutable_data(), 1, ledger_.payload.size());
  configuration_.dissemination = consensus::Dissemination::kFanout;
  for (std::uint32_t end = 0; end < 2 * count; ++end) world_.network().attach(probed_endpoint(end));
  for (std::uint32_t i = 0; i < count; ++i) {
    configuration_.acceptors.push_back({probed_id(i), probed_endpoint(i)});
    configuration_.learners.push_back({probed_id(count + i), probed_endpoint(count + i)});
    Server& server = *servers_.emplace_back(
        std::make_unique<Server>(world_, i, probed_endpoint(count + i), ledger_, rng_.fork()));
    server.clock.origin_us = rng_.between(0, 3'600'000'000);
    server.clock.drift_ppm = pick(rng_, {-kDriftPpmMax, std::int64_t{0}, kDriftPpmMax});
  }
  heal_links();
  world_.set_disk_pause_max(200 * kMicrosecond);
  for (std::uint32_t i = 0; i < count; ++i) {
    start_acceptor(i);
    start_replica(i);
  }
}

ProbedServers::~ProbedServers() = default;

consensus::AcceptorNode* ProbedServers::acceptor(std::uint32_t server) {
  auto& node = servers_[server]->acceptor;
  return node ? &*node : nullptr;
}

OrderProbe& ProbedServers::probe(std::uint32_t server) { return servers_[server]->probe; }

std::uint64_t ProbedServers::counter(const std::string& stage, const std::string& name) const {
  std::uint64_t sum = 0;
  for (const dataplane::Registry::Group& group : registry_.groups()) {
    for (std::size_t i = 0; group.stage == stage && i < group.values.size(); ++i) {
      if (name == group.names[i]) sum += group.values[i].get();
    }
  }
  return sum;
}

void ProbedServers::start_acceptor(std::uint32_t index) {
  Server& server = *servers_[index];
  if (server.acceptor) return;
  const recovery::LogIdentity identity{kProbedCluster, probed_id(index), 1};
  const bool is_empty = server.platter == nullptr;
  if (is_empty) {
    server.platter = std::make_shared<Platter>(recovery::kLogBlocksAt + kProbedLogBlocks,
                                               DiskQuality{}, rng_.fork());
  }
  auto disk = std::make_unique<SimDisk>(server.platter, world_, world_.failure(), [] {});
  server.disk = disk.get();
  const std::uint64_t incarnation = server.has_started ? rng_.next() | 1U : 0;
  if (is_empty) CHECK(recovery::AcceptorLog::format(*disk, identity, incarnation).ok());
  consensus::AcceptorNodeOptions options{.value_bytes_max = kProbedValueBytesMax,
                                         .coordinate = index == 0 && !server.has_started,
                                         .feeds = {&server.feed},
                                         .clock = &server.clock};
  server.log = recovery::AcceptorLog::open(std::move(disk), identity,
                                           {.value_bytes_max = kProbedValueBytesMax,
                                            .keeps_max = options.acceptor.retain,
                                            .undecided_max = options.coordinator.window,
                                            .tell = [](const std::string&) {}})
                   .value();
  server.has_started = true;
  options.identity = {kProbedCluster, 0, probed_id(index), server.log->epoch()};
  options.coordinator.founding_versions = options.identity.support.newest;
  options.coordinator.founding_random = rng_.next() | 1U;
  world_.network().revive(index);
  server.transports.push_back(world_.network().transport_of(index, false, kProbedBuffers));
  server.acceptor.emplace(options, configuration_, *server.transports.back(), server.log.get());
  server.acceptor->add_counters(registry_, "acceptor" + std::to_string(index));
  world_.add_stage(&*server.acceptor, index, index);
  world_.set_disk(index);
}

void ProbedServers::stop_acceptor(std::uint32_t index, bool loses_disk) {
  Server& server = *servers_[index];
  if (!server.acceptor) return;
  world_.crash(index, 0);
  world_.bury(index);
  registry_.remove("acceptor" + std::to_string(index));
  server.disk->lose_power();
  server.acceptor.reset();
  server.log.reset();
  if (loses_disk) server.platter = nullptr;
}

void ProbedServers::start_replica(std::uint32_t index) {
  Server& server = *servers_[index];
  const std::uint32_t node = count() + index;
  const std::uint32_t probe_node = 2 * count() + index;
  server.transports.push_back(world_.network().transport_of(node, false, kProbedBuffers));
  const consensus::LearnerNodeOptions options{
      .identity = {kProbedCluster, 0, probed_id(node), 1},
      .value_bytes_max = kProbedValueBytesMax,
      .feed = &server.feed,
      .local_reads = &server.probe.local_reads(),
      .lease_clock = uses_leases_ ? &server.clock : nullptr};
  server.learner.emplace(options, configuration_, *server.transports.back(),
                         consensus::LearnerNode::Rings{server.probe.deliveries(), server.replies,
                                                       server.probe.proposals()});
  server.learner->add_counters(registry_, "replica" + std::to_string(index));
  world_.add_stage(&*server.learner, node, node);
  world_.add_stage(&server.probe, probe_node, kNoEnd);
  world_.add_ring(index, node, [&server] { return !server.feed.is_empty(); });
  world_.add_ring(probe_node, node, [&server] { return server.probe.has_input_for_replica(); });
  world_.add_ring(node, probe_node, [&server] { return server.probe.deliveries().size() != 0; });
}

void ProbedServers::pause(std::uint32_t server, Nanos duration, bool is_whole) {
  Fault fault{.kind = FaultKind::kPause,
              .start = world_.now(),
              .end = world_.now() + duration,
              .a = server};
  world_.plan(fault);
  fault.a += count();
  if (is_whole) world_.plan(fault);
}

/// The clocks go back by the whole halt at once, because nothing reads them before it ends.
void ProbedServers::halt(std::uint32_t server, Nanos duration) {
  world_.halt(server, duration);
  world_.halt(count() + server, duration);
  const std::int64_t duration_us = duration / kMicrosecond;
  SimHostClock& clock = servers_[server]->clock;
  clock.origin_us -= duration_us + duration_us * clock.drift_ppm / 1'000'000;
}

template <typename Change>
void ProbedServers::change_links(std::uint32_t from, std::uint32_t to, const Change& change) {
  for (const std::uint32_t sender : {from, count() + from}) {
    for (const std::uint32_t receiver : {to, count() + to}) {
      change(links_[sender * 2 * count() + receiver]);
    }
  }
  world_.set_base(links_);
}

void ProbedServers::cut(std::uint32_t from, std::uint32_t to) {
  change_links(from, to, [](LinkQuality& link) { link.cut = true; });
}

void ProbedServers::delay(std::uint32_t from, std::uint32_t to, Nanos latency) {
  change_links(from, to,
               [latency](LinkQuality& link) { link.latency_min = link.latency_max = latency; });
}

void ProbedServers::heal_links() {
  links_.assign(std::size_t{4} * count() * count(),
                {.latency_min = round_trip_ / 3, .latency_max = 2 * round_trip_ / 3});
  for (std::uint32_t server = 0; server < count(); ++server) delay(server, server, kMicrosecond);
}

}  // namespace annulus::sim
