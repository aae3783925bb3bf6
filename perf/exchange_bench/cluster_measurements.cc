// The measurements of the exchange that need a cluster.
#include <valgrind/callgrind.h>

#include <chrono>
#include <cstdio>
#include <thread>

#include "dataplane/core_loop.h"
#include "node/embedding/cluster_layout.h"
#include "node/server/process/signals.h"
#include "perf/exchange_bench/order_load.h"
#include "tools/cli/dev/dev.h"
#include "tools/cli/dev/local_servers.h"

namespace annulus::perf {
namespace {

void sleep_briefly() { std::this_thread::sleep_for(std::chrono::milliseconds(1)); }

/// Sends at least `count` commands, and returns how many were answered each second.
Result<double> send(tools::Traffic& traffic, std::uint64_t count,
                    const std::function<void()>& wait = sleep_briefly) {
  using Clock = std::chrono::steady_clock;
  const std::uint64_t before = traffic.answered();
  const Clock::time_point begin = Clock::now();
  Clock::time_point progress = begin;
  traffic.begin();
  for (std::uint64_t seen = before; seen < before + count || !traffic.idle(); wait()) {
    if (const std::uint64_t answered = traffic.answered(); answered != seen) {
      seen = answered;
      progress = Clock::now();
    }
    if (seen >= before + count) traffic.end();
    if (Clock::now() - progress > std::chrono::minutes(2)) return Error{"the cluster is silent"};
  }
  if (traffic.wrong() != 0) return Error{std::to_string(traffic.wrong()) + " commands have failed"};
  return static_cast<double>(traffic.answered() - before) /
         std::chrono::duration<double>(Clock::now() - begin).count();
}

std::uint64_t sum_of(const dataplane::Registry& registry, std::string_view stage,
                     std::string_view name) {
  std::uint64_t sum = 0;
  for (const dataplane::Registry::Group& group : registry.groups()) {
    for (std::size_t i = 0; i < group.names.size() && group.stage.starts_with(stage); ++i) {
      if (group.names[i] == name) sum += group.values[i].get();
    }
  }
  return sum;
}

/// The log is small, so that checkpoints are frequent.
tools::ClusterOptions embedded_options(const ExchangeRun& run) {
  tools::ClusterOptions options{.replicas = 1,
                                .durability = tools::Durability::kDisk,
                                .directory = run.directory,
                                .log_mb = 64,
                                .service_names = {{"exchange", kExchangeMemoryMb}},
                                .workers = run.workers};
  options.services = tools::service_factory(options.service_names);
  options.process.speculate_writes = "on";
  return options;
}

/// One thread polls all stages in simulated time.
class PolledExchange {
 public:
  explicit PolledExchange(const ExchangeRun& run)
      : options_(embedded_options(run)), load_(run.resting) {}
  ~PolledExchange() { network_.clear(); }

  Status start();
  Status run_orders(std::uint64_t count, bool is_counted) {
    const auto sent = send(traffic_, count, [&] { run_round(is_counted); });
    return sent ? Status() : sent.error();
  }
  /// Replicas speculate only while few commands are in flight.
  void make_load_light() { is_light_ = true; }
  const dataplane::Registry& registry() const { return registry_; }
  std::uint64_t answered() const { return traffic_.answered(); }

 private:
  void run_round(bool is_counted);

  const tools::ClusterOptions options_;
  const tools::ClusterConfig config_ = tools::local_cluster_config(options_);
  const consensus::Configuration ring_ = tools::ring_configuration(config_);
  dataplane::LocalSwitch network_{tools::local_endpoints(config_, 1), {}};
  OrderLoad load_;
  tools::Traffic traffic_{load_};
  // The nodes refer to the client's batches, so they are destroyed before it.
  std::unique_ptr<statemachine::Client> client_;
  std::vector<std::unique_ptr<tools::Node>> nodes_;
  dataplane::Registry registry_;
  std::vector<dataplane::Stage*> stages_;
  Nanos idle_time_ = kSecond;
  bool is_light_ = false;
};

Status PolledExchange::start() {
  for (std::uint32_t index = 0; index < config_.nodes.size(); ++index) {
    dataplane::Transport& transport = network_.transport(index);
    if (Status joined = transport.join(config_.group); !joined) return joined;
    auto node = tools::make_node({.cluster = config_,
                                  .ring = ring_,
                                  .node = config_.nodes[index],
                                  .transport = transport,
                                  .bootstrap = true,
                                  .workers = options_.workers,
                                  .process = options_.process},
                                 options_.services);
    if (!node) return node.error();
    nodes_.push_back(std::move(node).value());
    nodes_.back()->add_counters(registry_);
    for (dataplane::Stage* stage : nodes_.back()->stages()) stages_.push_back(stage);
  }
  statemachine::ClientOptions options = tools::client_options(config_, consensus::kNoNode);
  options.batch_wait = 0;
  client_ = std::make_unique<statemachine::Client>(
      options, ring_, network_.transport(network_.size() - 1), traffic_);
  traffic_.set_client(*client_);
  return {};
}

void PolledExchange::run_round(bool is_counted) {
  constexpr std::uint32_t kBudget = dataplane::LoopOptions{}.budget;
  const Nanos now = idle_time_ + static_cast<Nanos>(answered()) * kMicrosecond;
  const bool sends = !is_light_ || client_->outstanding() == 0;
  const std::uint32_t burst = is_light_ ? 2 : tools::Traffic::kSessionWindow;
  bool has_worked = (sends ? traffic_.poll(now, burst) : client_->poll(now, kBudget)).work != 0;
  for (dataplane::Stage* stage : stages_) {
    if (!is_counted || !std::string_view(stage->name()).starts_with("worker")) {
      has_worked |= stage->poll(now, kBudget).work != 0;
      continue;
    }
    CALLGRIND_TOGGLE_COLLECT;
    const bool is_busy = stage->poll(now, kBudget).work != 0;
    CALLGRIND_TOGGLE_COLLECT;
    const std::string trigger = std::string(stage->name()) + (is_busy ? " work" : " idle");
    CALLGRIND_DUMP_STATS_AT(trigger.c_str());
    has_worked |= is_busy;
  }
  if (has_worked) return;
  // The disk works in real time. Simulated time passes more slowly, so no timeout comes early.
  sleep_briefly();
  idle_time_ += 100 * kMicrosecond;
}

Status fill_books(const ExchangeRun& run) {
  OrderLoad load(run.resting);
  tools::Traffic traffic(load);
  const auto cluster = tools::Cluster::create(embedded_options(run));
  if (!cluster) return cluster.error();
  traffic.set_client((*cluster)->make_client(traffic));
  (*cluster)->add_stage("client", traffic);
  if (Status started = (*cluster)->start(); !started) return started;
  const auto sent = send(traffic, run.resting);
  return sent ? Status() : sent.error();
}

}  // namespace

Status count_turns(const ExchangeRun& run) {
  PolledExchange cluster(run);
  Status status = cluster.start();
  if (status) status = cluster.run_orders(run.resting, false);
  if (!status) return status;
  const auto read_counters = [&] {
    return std::array{cluster.answered(), sum_of(cluster.registry(), "", "images_written"),
                      sum_of(cluster.registry(), "worker", "answered_early")};
  };
  const auto before = read_counters();
  CALLGRIND_START_INSTRUMENTATION;
  status = cluster.run_orders(run.measured, true);
  CALLGRIND_STOP_INSTRUMENTATION;
  const auto counted = read_counters();
  cluster.make_load_light();
  if (status) status = cluster.run_orders(2'000, false);
  const auto light = read_counters();
  std::printf("orders %lu\nimages %lu\nlight %lu\nspeculated %lu\nbytes %lu\n",
              counted[0] - before[0], counted[1] - before[1], light[0] - counted[0],
              light[2] - counted[2], sum_of(cluster.registry(), "service.exchange", "used_bytes"));
  return status;
}

Status time_restart(const ExchangeRun& run) {
  if (Status filled = fill_books(run); !filled) return filled;
  const auto cluster = tools::Cluster::create(embedded_options(run));
  if (!cluster) return cluster.error();
  statemachine::BlockingClient& client = (*cluster)->make_blocking_client();
  if (Status started = (*cluster)->start(); !started) return started;
  const auto reply =
      client.call(kExchangeId, 0, statemachine::kv::as_bytes("buy 1000 100 6000"), 60 * kSecond);
  const std::uint64_t missing = sum_of((*cluster)->registry(), "worker", "classes_missing");
  if (!reply) return reply.error();
  if (!reply->text().ends_with(" 100")) {
    return Error{std::string("the order after the restart was not filled, and has the status ") +
                 to_string(reply->status)};
  }
  std::printf("missing %lu\n", missing);
  return {};
}

Status compare_with_updates(const ExchangeRun& run) {
  const tools::StopSignals signals;
  OrderLoad load(run.resting);
  tools::Traffic traffic(load);
  const auto servers = tools::LocalServers::start({.directory = run.directory,
                                                   .disk = true,
                                                   .memif = run.memif,
                                                   .log_mb = 256,
                                                   .memory_mb = kExchangeMemoryMb,
                                                   .mtu = 1'500,
                                                   .secret = true,
                                                   .replicas = tools::kDevServers},
                                                  signals);
  if (!servers) return servers.error();
  const auto client = (*servers)->make_client(traffic);
  if (!client) return client.error();
  traffic.set_client(**client);
  if (Status running = (*servers)->run_client(traffic); !running) return running;
  for (const bool updates : {true, false}) {
    load.send_updates(updates);
    if (const auto filled = send(traffic, run.resting); !filled) return filled.error();
    const auto rate = send(traffic, run.measured);
    if (!rate) return rate.error();
    std::printf("%s %.0f\n", updates ? "baseline" : "orders", *rate);
  }
  const auto agree = (*servers)->replicas_agree();
  if (!agree) return agree.error();
  return *agree ? Status() : Error{"the replicas differ"};
}

}  // namespace annulus::perf
