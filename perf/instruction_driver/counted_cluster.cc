#include "perf/instruction_driver/counted_cluster.h"

#include <valgrind/callgrind.h>

#include <chrono>
#include <string_view>
#include <thread>

#include "dataplane/core_loop.h"
#include "node/assembly/role_options.h"

namespace annulus::perf {
namespace {

constexpr std::uint32_t kAcceptors = 3;
constexpr std::uint32_t kClientAddress = 201;
constexpr Nanos kIdleStep = 20 * kMicrosecond;
constexpr Nanos kIdleStepWithDisk = 100 * kMicrosecond;

/// In-process addresses are only names.
dataplane::Endpoint endpoint_of(std::uint32_t id) { return {0x0a000000 + id, 4'000}; }

tools::NodeConfig node_config(tools::NodeKind kind, std::uint32_t id) {
  tools::NodeConfig node;
  node.kind = kind;
  node.id = consensus::NodeId{id};
  node.name = to_string(kind) + std::to_string(id);
  node.address = endpoint_of(id);
  return node;
}

}  // namespace

tools::ClusterConfig CountedCluster::memory_config() {
  tools::ClusterConfig config;
  config.id = 1;
  config.transport = tools::TransportKind::kLocal;
  config.group = {0xef0a0001, 4'000};
  config.mtu = dataplane::kMtuMax;
  config.services = {{.name = "kv"}};
  for (std::uint32_t id = 1; id <= kAcceptors; ++id) {
    config.nodes.push_back(node_config(tools::NodeKind::kAcceptor, id));
  }
  config.nodes.push_back(node_config(tools::NodeKind::kReplica, kAcceptors + 1));
  return config;
}

CountedCluster::CountedCluster(const Options& options)
    : order_(options.order), config_(options.config), ring_(tools::ring_configuration(config_)) {
  std::vector<dataplane::Endpoint> endpoints;
  for (const tools::NodeConfig& node : config_.nodes) endpoints.push_back(node.address);
  endpoints.push_back(endpoint_of(kClientAddress));
  switch_ = std::make_unique<dataplane::LocalSwitch>(endpoints, dataplane::LocalOptions{});
}

CountedCluster::~CountedCluster() { switch_->clear(); }

Result<std::unique_ptr<CountedCluster>> CountedCluster::create(const Options& options) {
  std::unique_ptr<CountedCluster> cluster(new CountedCluster(options));
  for (std::uint32_t index = 0; index < cluster->config_.nodes.size(); ++index) {
    if (Status added = cluster->add_node(index, options); !added) return added.error();
  }
  if (options.order == Order::kPhases && cluster->sending_.empty()) {
    return Error{"the replica has no stage named 'learner'"};
  }
  return cluster;
}

Status CountedCluster::add_node(std::uint32_t index, const Options& options) {
  dataplane::Transport& transport = switch_->transport(index);
  if (Status joined = transport.join(config_.group); !joined) return joined;
  tools::NodeSetup setup{.cluster = config_,
                         .ring = ring_,
                         .node = config_.nodes[index],
                         .transport = transport,
                         .bootstrap = true,
                         .workers = options.workers};
  if (options.adjust_node) options.adjust_node(setup);
  // Callgrind would make every command seem costly, and admission would then cut batches short.
  // The driver is also built with earlier releases, which have no stopwatch.
  const auto stop_time = [](auto& replica) {
    if constexpr (requires { replica.engine.stopwatch; }) {
      replica.engine.stopwatch = std::make_shared<dataplane::ManualClock>();
    }
  };
  auto node = tools::make_node(setup, tools::service_factory(config_.services),
                               {.adjust_replica = stop_time});
  if (!node) return node.error();
  nodes_.push_back(std::move(node).value());
  nodes_.back()->add_counters(registry_);
  for (dataplane::Stage* stage : nodes_.back()->stages()) add_stage(*stage, setup.node.kind);
  return {};
}

void CountedCluster::add_stage(dataplane::Stage& stage, tools::NodeKind kind) {
  const std::string_view name = stage.name();
  if (order_ != Order::kPhases) {
    const bool is_worker = name.starts_with("worker");
    (is_worker && order_ == Order::kWorkersLast ? execution_ : ordering_)
        .push_back({&stage, is_worker ? stage.name() : ""});
  } else if (kind == tools::NodeKind::kAcceptor) {
    ordering_.push_back({&stage, ""});
  } else if (name == "learner") {
    // No frame arrives while replies wait, and no reply waits while frames arrive.
    ordering_.push_back({&stage, "receiving"});
    sending_.push_back({&stage, "sending"});
  } else {
    execution_.push_back({&stage, stage.name()});
  }
}

statemachine::Client& CountedCluster::make_client(std::uint32_t batch_commands,
                                                  statemachine::CompletionSink& sink) {
  CHECK(client_ == nullptr);
  statemachine::ClientOptions options = tools::client_options(config_, consensus::kNoNode);
  options.epoch = 1;  // The default is random.
  options.batch_commands = batch_commands;
  // The last batch of a wave would otherwise wait for the replies to the others.
  options.batch_wait = 0;
  client_ = std::make_unique<statemachine::Client>(options, ring_,
                                                   switch_->transport(switch_->size() - 1), sink);
  return *client_;
}

void CountedCluster::run_round(dataplane::Stage& client) {
  std::vector<PolledStage> ordering{{&client, order_ == Order::kPhases ? "client" : ""}};
  ordering.insert(ordering.end(), ordering_.begin(), ordering_.end());
  bool worked = order_ == Order::kInterleaved ? poll_each(ordering) : run_phase(ordering);
  worked |= order_ == Order::kPhases ? run_phase(execution_) : poll_each(execution_);
  worked |= run_phase(sending_);
  if (worked) return;
  // The disk works in real time. Simulated time passes more slowly, so no timeout comes early.
  if (has_disk()) std::this_thread::sleep_for(std::chrono::nanoseconds(10 * kIdleStepWithDisk));
  now_ += has_disk() ? kIdleStepWithDisk : kIdleStep;
}

bool CountedCluster::run_phase(const std::vector<PolledStage>& stages) {
  bool worked = false;
  while (poll_each(stages)) worked = true;
  return worked;
}

bool CountedCluster::poll_each(const std::vector<PolledStage>& stages) {
  bool worked = false;
  for (const PolledStage& polled : stages) worked |= poll(polled);
  return worked;
}

bool CountedCluster::poll(const PolledStage& polled) {
  constexpr std::uint32_t kBudget = dataplane::LoopOptions{}.budget;
  if (!counting_ || polled.account.empty()) return polled.stage->poll(now_, kBudget).work != 0;
  CALLGRIND_TOGGLE_COLLECT;
  const bool worked = polled.stage->poll(now_, kBudget).work != 0;
  CALLGRIND_TOGGLE_COLLECT;
  const std::string trigger = trigger_prefix_ + polled.account + (worked ? " work" : " idle");
  CALLGRIND_DUMP_STATS_AT(trigger.c_str());
  return worked;
}

void CountedCluster::start_counting() {
  CALLGRIND_START_INSTRUMENTATION;
  counting_ = true;
}

void CountedCluster::stop_counting() {
  counting_ = false;
  CALLGRIND_STOP_INSTRUMENTATION;
}

}  // namespace annulus::perf
