#include "tests/sim/testbed.h"

#include <algorithm>
#include <optional>

#include "consensus/node.h"
#include "dataplane/link/link_transport.h"
#include "node/config.h"
#include "recovery/recovery_roles.h"
#include "statemachine/kv/kv.h"
#include "statemachine/worker.h"

namespace annulus::sim {
namespace {

// The options below are those that node/node.cc derives from a default configuration.
constexpr tools::Limits kLimits;
constexpr std::uint64_t kServiceBytes = std::uint64_t{512} << 20;
constexpr std::uint64_t kClusterId = 0x7e57bed;
constexpr Endpoint kRingGroup{0xe0000001, 7'000};
/// More than a node can hold on to, so that received packets never lack a buffer.
constexpr std::uint32_t kPacketBuffers = 1u << 20;

Endpoint host_endpoint(std::uint32_t host) { return {0x0a000001 + host, 7'000}; }
consensus::NodeId host_id(std::uint32_t host) { return consensus::NodeId{1 + host}; }

consensus::AcceptorNodeOptions default_acceptor_options(std::uint32_t frame_bytes) {
  consensus::AcceptorNodeOptions options;
  options.value_bytes_max = kLimits.value_bytes;
  options.acceptor.retain = kLimits.retain;
  options.acceptor.retain_bytes = std::uint64_t{kLimits.retain_mb} << 20;
  options.acceptor.undecided_bytes = std::uint64_t{kLimits.window} * kLimits.value_bytes;
  options.acceptor.fragment_bytes = consensus::fragment_bytes(frame_bytes);
  options.coordinator.window = kLimits.window;
  options.coordinator.learner_window = tools::learner_window(kLimits);
  options.coordinator.fragment_bytes = options.acceptor.fragment_bytes;
  return options;
}

consensus::LearnerNodeOptions default_learner_options(std::uint32_t frame_bytes) {
  consensus::LearnerNodeOptions options;
  options.value_bytes_max = kLimits.value_bytes;
  options.learner.window = tools::learner_window(kLimits);
  options.source.chunk_bytes = consensus::fragment_bytes(frame_bytes);
  options.receiver = {kServiceBytes, kLimits.value_bytes};
  return options;
}

statemachine::WorkerOptions default_worker_options(std::uint32_t frame_bytes) {
  statemachine::WorkerOptions options;
  options.speculates = true;
  options.sessions.sessions_max = kLimits.sessions;
  options.sessions.segments_max = kLimits.session_memory_mb;
  options.replies.frame_bytes_max = frame_bytes;
  return options;
}

}  // namespace

struct Testbed::Host {
  std::unique_ptr<dataplane::Transport> transport;
};
struct Testbed::Acceptor : Host {
  std::optional<consensus::AcceptorNode> node;
};
struct Testbed::Replica : Host {
  statemachine::kv::KvService service{{kLoadService, kServiceBytes}};
  consensus::StateExchange state{4 * kServiceBytes};
  dataplane::SpscRing<consensus::Delivery> deliveries{tools::learner_window(kLimits)};
  dataplane::SpscRing<consensus::ReplyFrame> replies{1'024};
  dataplane::SpscRing<consensus::Proposal> proposals{4};
  std::optional<statemachine::Worker> worker;
  std::optional<consensus::LearnerNode> node;
};
struct Testbed::Client : Host {
  std::optional<LoadClient> load;
};

Testbed::Testbed(const TestbedOptions& options)
    : world_(1, kMtu - dataplane::kIpUdpHeaderBytes, World::Cores::kOwn), replicas_(2) {
  const std::uint32_t hosts = kFirstClient + options.clients;
  configuration_.group = kRingGroup;
  configuration_.dissemination = options.dissemination;
  for (std::uint32_t host = 0; host < hosts; ++host) {
    network().attach(host_endpoint(host));
    network().host(host) = {options.megabits_per_second, kQueueFrames, kQueueFrames, kQueueFrames};
    if (host < kFirstReplica) {
      configuration_.acceptors.push_back({host_id(host), host_endpoint(host)});
    } else if (host < kFirstClient) {
      configuration_.learners.push_back({host_id(host), host_endpoint(host)});
    }
  }
  links_.assign(std::size_t{hosts} * hosts, {.latency_min = options.round_trip / 2,
                                             .latency_max = options.round_trip / 2,
                                             .frames_max = HostQuality::kUnlimited});
  world_.set_base(links_);
  for (std::uint32_t host = 0; host < kFirstReplica; ++host) start_acceptor(host);
  for (std::uint32_t host = kFirstReplica; host < kFirstClient; ++host) start_replica(host);
  for (std::uint32_t host = kFirstClient; host < hosts; ++host) start_client(host);
  const auto ready = [&] {
    return std::ranges::all_of(clients_, [](const auto& client) { return client->load->ready(); });
  };
  CHECK(run_until(ready, 5 * kSecond));
}

Testbed::~Testbed() = default;

std::string Testbed::name_of(std::uint32_t host) const {
  if (host < kFirstReplica) return "acceptor" + std::to_string(host);
  if (host < kFirstClient) return "replica" + std::to_string(host - kFirstReplica);
  return "client" + std::to_string(host - kFirstClient);
}

void Testbed::connect(std::uint32_t host, Host& machine) {
  machine.transport = std::make_unique<dataplane::LinkTransport>(
      network().transport_of(host, false, kPacketBuffers),
      dataplane::LinkOptions{.incarnation = ++starts_});
  if (host < kFirstClient) CHECK(machine.transport->join(kRingGroup).ok());
}

void Testbed::start_acceptor(std::uint32_t host) {
  Acceptor& machine = *acceptors_.emplace_back(std::make_unique<Acceptor>());
  connect(host, machine);
  auto options = default_acceptor_options(machine.transport->frame_bytes_max());
  options.identity = {kClusterId, 0, host_id(host), starts_};
  options.coordinate = host == kCoordinator;
  machine.node.emplace(options, configuration_, *machine.transport);
  machine.node->add_counters(registry_, name_of(host));
  world_.add_stage(&*machine.node, host, host);
}

void Testbed::start_replica(std::uint32_t host) {
  replicas_[host - kFirstReplica] = std::make_unique<Replica>();
  Replica& machine = *replicas_[host - kFirstReplica];
  connect(host, machine);
  auto worker = default_worker_options(machine.transport->frame_bytes_max());
  worker.node = host_id(host);
  worker.epoch = starts_;
  worker.replies.replica = static_cast<std::uint16_t>(host - kFirstReplica);
  machine.worker.emplace(worker, std::vector<statemachine::Service*>{nullptr, &machine.service},
                         statemachine::Worker::Rings{machine.deliveries, machine.replies,
                                                     machine.proposals, &machine.state});
  auto learner = default_learner_options(machine.transport->frame_bytes_max());
  learner.identity = {kClusterId, 0, host_id(host), starts_};
  learner.source.first_image = (starts_ << 32) + 1;
  machine.node.emplace(learner, configuration_, *machine.transport,
                       consensus::LearnerNode::Rings{
                           machine.deliveries, machine.replies, machine.proposals, &machine.state,
                           recovery::recovery_roles(nullptr), &machine.worker->looks_ahead()});
  machine.node->add_counters(registry_, name_of(host));
  machine.worker->add_counters(registry_, name_of(host));
  world_.add_stage(&*machine.node, host, host);
  world_.add_stage(&*machine.worker, host, kNoEnd);
}

void Testbed::start_client(std::uint32_t host) {
  Client& machine = *clients_.emplace_back(std::make_unique<Client>());
  connect(host, machine);
  const statemachine::ClientOptions options{.cluster = kClusterId, .epoch = Rng(starts_).next()};
  machine.load.emplace(host - kFirstClient, options, configuration_, *machine.transport);
  machine.load->client().add_counters(registry_, name_of(host));
  world_.add_stage(&*machine.load, host, host);
}

LoadClient& Testbed::client(std::uint32_t index) { return *clients_[index]->load; }

void Testbed::start(std::uint32_t client, const Load& load) {
  clients_[client]->load->start(load, now());
  world_.wake(kFirstClient + client);
}

bool Testbed::run_until(const std::function<bool()>& done, Nanos limit) {
  return world_.run(done, now() + limit);
}

void Testbed::run_for(Nanos duration) {
  run_until([] { return false; }, duration);
}

void Testbed::set_loss(std::uint32_t loss_ppm) {
  for (LinkQuality& link : links_) link.loss_ppm = loss_ppm;
  world_.set_base(links_);
}

void Testbed::cut(std::uint32_t from, std::uint32_t to) {
  links_[from * network().ends() + to].cut = true;
  world_.set_base(links_);
}

void Testbed::restart_replica(std::uint32_t host) {
  world_.bury(host);
  registry_.remove(name_of(host));
  network().revive(host);
  start_replica(host);
}

bool Testbed::holds_state(std::uint32_t host) const {
  return replicas_[host - kFirstReplica]->node->holds_state();
}

std::string Testbed::describe_counters() {
  std::string text = "network:";
  for (std::size_t i = 0; i < static_cast<std::size_t>(NetworkEvent::kCount); ++i) {
    const auto event = static_cast<NetworkEvent>(i);
    if (network().count(event) == 0) continue;
    text += std::string(" ") + to_string(event) + "=" + std::to_string(network().count(event));
  }
  for (const dataplane::Registry::Group& group : registry_.groups()) {
    std::string line;
    for (std::size_t i = 0; i < group.values.size(); ++i) {
      if (group.values[i].get() == 0) continue;
      line += std::string(" ") + group.names[i] + "=" + std::to_string(group.values[i].get());
    }
    if (!line.empty()) text += "\n" + group.node + "." + group.stage + ":" + line;
  }
  return text + "\n";
}

}  // namespace annulus::sim
