#include "perf/bench/cluster/cluster_round.h"

#include <algorithm>

namespace annulus::bench {
namespace {

ServerWork work_per_command(ServerWork work, const ServerWork& before, double commands) {
  for (const auto part : {&ServerWork::written_bytes, &ServerWork::sent_bytes, &ServerWork::cpu_ns,
                          &ServerWork::polling_ns}) {
    work.*part = (work.*part - before.*part) / commands;
  }
  // A poll's time includes the time for which the kernel gave its core to another process.
  const double running = work.polling_ns > work.cpu_ns ? work.cpu_ns / work.polling_ns : 1;
  for (auto& [stage, ns] : work.stage_ns)
    ns = running * (ns - before.stage_ns.at(stage)) / commands;
  return work;
}

ReadBack read_back_with(RedisLoad& client) {
  return [&client](std::uint16_t port) { return client.read_all_at(port); };
}

}  // namespace

annulus::Result<RoundFigures> ClusterRound::measure() const {
  RoundFigures figures;
  for (std::size_t i = 0; i < kClusterLoads.size(); ++i) {
    const ClusterLoad& load = kClusterLoads[i];
    auto client = fill_and_warm_up(load);
    if (!client) return client.error();
    const auto peak = measure_load(*client, 0);
    if (!peak) return peak.error();
    figures.peaks[i] = *peak;
    for (std::size_t point = 0; i == kCurveLoad && point < kCurveShares.size(); ++point) {
      const auto offered = measure_load(*client, kCurveShares[point] * peak->per_second);
      if (!offered) return offered.error();
      figures.curve[point] = *offered;
    }
    if (Status verified = system_.verify(read_back_with(*client)); !verified)
      return verified.error();
  }
  return figures;
}

annulus::Result<CopiedBytes> ClusterRound::count_copies(const CopyCounting& counting) const {
  const auto add_copies = [&](double sign, double& sum) -> Status {
    for (const pid_t server : system_.pids()) {
      const auto bytes = counting.bytes_copied_by(server);
      if (!bytes) return bytes.error();
      sum += sign * static_cast<double>(*bytes);
    }
    return {};
  };
  CopiedBytes copied{};
  for (std::size_t i = 0; i < kClusterLoads.size(); ++i) {
    auto client = fill_and_warm_up(kClusterLoads[i]);
    if (!client) return client.error();
    if (Status before = add_copies(-1, copied[i]); !before) return before.error();
    const auto noticed = client->run({.seconds = options_.seconds, .signals = &signals_});
    if (!noticed) return noticed.error();
    if (Status after = add_copies(1, copied[i]); !after) return after.error();
    copied[i] /= static_cast<double>(noticed->commands);
    if (Status verified = system_.verify(read_back_with(*client)); !verified)
      return verified.error();
  }
  return copied;
}

annulus::Result<RedisLoad> ClusterRound::fill_and_warm_up(const ClusterLoad& load) const {
  const ClientWorkload workload{.connections = load.connections,
                                .pipeline = load.pipeline,
                                .read_percent = load.writes ? 0U : 100U,
                                .value_bytes = load.value_bytes};
  RedisLoad client(CheckedCommands(workload, options_.keys, "", {.prefix = ""}),
                   {.retries_errors = true, .awaited_replicas = options_.awaited_replicas});
  if (Status connected = client.connect(system_.ports()); !connected) return connected.error();
  if (const auto filled = client.write_all(); !filled) return filled.error();
  const auto warmed = client.run({.seconds = options_.warmup, .signals = &signals_});
  if (!warmed) return warmed.error();
  return client;
}

annulus::Result<LoadFigures> ClusterRound::measure_load(RedisLoad& client, double rate) const {
  const auto before = read_work();
  if (!before) return before.error();
  const Nanos client_before = cpu_time_of(0);
  const auto noticed =
      client.run({.rate = rate, .seconds = options_.seconds, .signals = &signals_});
  if (!noticed) return noticed.error();
  const auto client_ns = static_cast<double>(cpu_time_of(0) - client_before);
  const auto after = read_work();
  if (!after) return after.error();
  const auto commands = static_cast<double>(noticed->commands);
  LoadFigures figures{rate, noticed->per_second(), noticed->latency(), noticed->errors,
                      client_ns / commands};
  for (std::size_t i = 0; i < after->size(); ++i) {
    figures.servers.push_back(work_per_command((*after)[i], (*before)[i], commands));
  }
  return figures;
}

annulus::Result<std::vector<ServerWork>> ClusterRound::read_work() const {
  auto work = system_.work();
  if (!work) return work;
  const std::vector<pid_t> pids = system_.pids();
  for (std::size_t i = 0; i < pids.size(); ++i) {
    const auto written = bytes_written_by(pids[i]);
    if (!written) return written.error();
    (*work)[i].written_bytes = static_cast<double>(*written);
    (*work)[i].cpu_ns = static_cast<double>(cpu_time_of(pids[i]));
  }
  return work;
}

}  // namespace annulus::bench
