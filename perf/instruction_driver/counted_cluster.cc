#include "perf/instruction_driver/counted_cluster.h"

#include <valgrind/callgrind.h>

#include <string_view>

#include "dataplane/core_loop.h"

namespace annulus::perf {
namespace {

constexpr std::uint32_t kAcceptors = 3;
constexpr std::uint32_t kClientAddress = 201;
constexpr Nanos kIdleStep = 20 * kMicrosecond;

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

CountedCluster::CountedCluster(std::uint32_t replicas, const Adjust& adjust) {
  config_.id = 1;
  config_.transport = tools::TransportKind::kLocal;
  config_.group = {0xef0a0001, 4'000};
  config_.mtu = dataplane::kMtuMax;
  config_.services = {{.name = "kv"}};
  for (std::uint32_t id = 1; id <= kAcceptors; ++id) {
    config_.nodes.push_back(node_config(tools::NodeKind::kAcceptor, id));
  }
  for (std::uint32_t i = 1; i <= replicas; ++i) {
    config_.nodes.push_back(node_config(tools::NodeKind::kReplica, kAcceptors + i));
  }
  if (adjust) adjust(config_);
  ring_ = tools::ring_configuration(config_);
  std::vector<dataplane::Endpoint> endpoints;
  for (const tools::NodeConfig& node : config_.nodes) endpoints.push_back(node.address);
  endpoints.push_back(endpoint_of(kClientAddress));
  switch_ = std::make_unique<dataplane::LocalSwitch>(endpoints, dataplane::LocalOptions{});
}

CountedCluster::~CountedCluster() { switch_->clear(); }

Result<std::unique_ptr<CountedCluster>> CountedCluster::create(std::uint32_t workers,
                                                               std::uint32_t replicas,
                                                               const Adjust& adjust) {
  std::unique_ptr<CountedCluster> cluster(new CountedCluster(replicas, adjust));
  for (std::uint32_t index = 0; index < cluster->config_.nodes.size(); ++index) {
    if (Status added = cluster->add_node(index, workers); !added) return added.error();
  }
  if (cluster->sending_.empty()) return Error{"the replica has no stage named 'learner'"};
  return cluster;
}

Status CountedCluster::add_node(std::uint32_t index, std::uint32_t workers) {
  const tools::NodeConfig& config = config_.nodes[index];
  dataplane::Transport& transport = switch_->transport(index);
  if (Status joined = transport.join(config_.group); !joined) return joined;
  auto node = tools::make_node({.cluster = config_,
                                .ring = ring_,
                                .node = config,
                                .transport = transport,
                                .bootstrap = true,
                                .workers = workers},
                               tools::service_factory(config_.services));
  if (!node) return node.error();
  nodes_.push_back(std::move(node).value());
  const std::string suffix = index > kAcceptors ? "." + config.name : "";
  for (dataplane::Stage* stage : nodes_.back()->stages()) {
    if (config.kind == tools::NodeKind::kAcceptor) {
      ordering_.push_back({stage, ""});
    } else if (std::string_view(stage->name()) == "learner") {
      // No frame arrives while replies wait, and no reply waits while frames arrive.
      ordering_.push_back({stage, "receiving" + suffix});
      sending_.push_back({stage, "sending" + suffix});
    } else {
      execution_.push_back({stage, stage->name() + suffix});
    }
  }
  return {};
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
  std::vector<PolledStage> ordering{{&client, "client"}};
  ordering.insert(ordering.end(), ordering_.begin(), ordering_.end());
  bool worked = run_phase(ordering);
  worked |= run_phase(execution_);
  worked |= run_phase(sending_);
  if (!worked) now_ += kIdleStep;
}

bool CountedCluster::run_phase(const std::vector<PolledStage>& stages) {
  for (bool phase_worked = false;; phase_worked = true) {
    bool worked = false;
    for (const PolledStage& polled : stages) worked |= poll(polled);
    if (!worked) return phase_worked;
  }
}

bool CountedCluster::poll(const PolledStage& polled) {
  constexpr std::uint32_t kBudget = dataplane::LoopOptions{}.budget;
  if (!counting_ || polled.account.empty()) return polled.stage->poll(now_, kBudget).work != 0;
  CALLGRIND_TOGGLE_COLLECT;
  const bool worked = polled.stage->poll(now_, kBudget).work != 0;
  CALLGRIND_TOGGLE_COLLECT;
  const std::string trigger = polled.account + (worked ? " work" : " idle");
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
