// The measurements of the exchange that need a cluster.
#include <chrono>
#include <cstdio>
#include <thread>

#include "node/embedding/cluster_layout.h"
#include "node/server/process/signals.h"
#include "perf/exchange_bench/order_load.h"
#include "perf/instruction_driver/counted_cluster.h"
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

/// The client's stage of a CountedCluster.
class CountedOrders final : public dataplane::Stage {
 public:
  CountedOrders(CountedCluster& cluster, std::uint64_t resting)
      : cluster_(cluster),
        load_(resting),
        client_(cluster.make_client(statemachine::ClientOptions{}.batch_commands, traffic_)) {
    traffic_.set_client(client_);
  }

  Status run(std::uint64_t count) {
    const auto sent = send(traffic_, count, [this] {
      const std::uint64_t before = answered();
      cluster_.run_round(*this);
      cluster_.advance_time(static_cast<Nanos>(answered() - before) * kMicrosecond);
    });
    return sent ? Status() : sent.error();
  }
  /// Replicas speculate only while few commands are in flight.
  void make_load_light() { is_light_ = true; }
  std::uint64_t answered() const { return traffic_.answered(); }

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override {
    if (!is_light_) return traffic_.poll(now, tools::Traffic::kSessionWindow);
    return client_.outstanding() == 0 ? traffic_.poll(now, 2) : client_.poll(now, budget);
  }
  const char* name() const override { return "client"; }

 private:
  CountedCluster& cluster_;
  OrderLoad load_;
  tools::Traffic traffic_{load_};
  statemachine::Client& client_;
  bool is_light_ = false;
};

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
  const tools::ClusterOptions options = embedded_options(run);
  auto created = CountedCluster::create(
      {.config = tools::local_cluster_config(options),
       .order = CountedCluster::Order::kInterleaved,
       .workers = options.workers,
       .adjust_node = [&](tools::NodeSetup& node) { node.process = options.process; }});
  if (!created) return created.error();
  CountedCluster& cluster = **created;
  CountedOrders orders(cluster, run.resting);
  Status status = orders.run(run.resting);
  if (!status) return status;
  const auto read_counters = [&] {
    return std::array{orders.answered(), sum_of(cluster.registry(), "", "images_written"),
                      sum_of(cluster.registry(), "worker", "answered_early")};
  };
  const auto before = read_counters();
  cluster.start_counting();
  status = orders.run(run.measured);
  cluster.stop_counting();
  const auto counted = read_counters();
  orders.make_load_light();
  if (status) status = orders.run(2'000);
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
