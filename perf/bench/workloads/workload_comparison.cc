#include "perf/bench/workloads/workload_comparison.h"

#include <algorithm>
#include <cstdio>
#include <fstream>
#include <thread>

#include "perf/bench/harness/process_usage.h"
#include "perf/bench/load/redis_load.h"
#include "perf/bench/result_text.h"
#include "perf/bench/workloads/ratio_chart.h"
#include "perf/bench/workloads/workload_table.h"

namespace annulus::bench {
namespace {

/// The rounds of one workload on one system.
struct WorkloadSeries {
  const Contender& contender;
  RedisLoad client;
  std::vector<double> rates;
  std::vector<LatencyFigures> latencies;
  std::vector<double> background_rates;
  std::vector<double> written_bytes;  // by all servers, for each command or background write
};

annulus::Result<std::string> call_server(std::uint16_t port,
                                         const std::vector<std::string>& command) {
  auto link = tools::RedisLink::connect({dataplane::kLoopback, port});
  if (!link) return link.error();
  link->set_patience(RedisLoad::kPatienceSeconds);
  const auto replies = link->call({command});
  if (!replies) return replies.error();
  if (replies->front().starts_with('-')) return Error{command[0] + " failed: " + replies->front()};
  return replies->front();
}

Status set_keyspace_events(std::uint16_t port, const std::string& events) {
  const auto set = call_server(port, {"CONFIG", "SET", "notify-keyspace-events", events});
  return set ? Status{} : set.error();
}

/// Deletes all data of the servers, and sets the workload up. The load is connected.
annulus::Result<RedisLoad> prepare_workload(const ClientWorkload& workload, std::uint32_t keys,
                                            const std::vector<std::uint16_t>& ports) {
  if (const auto flushed = call_server(ports.front(), {"FLUSHALL", "SYNC"}); !flushed)
    return flushed.error();
  if (Status set = set_keyspace_events(ports.front(), workload.keyspace_events); !set)
    return set.error();
  const std::string script = script_of(workload.family);
  std::string sha;
  if (!script.empty()) {
    const auto loaded = call_server(ports.front(), {"SCRIPT", "LOAD", script});
    if (!loaded) return loaded.error();
    sha = loaded->substr(loaded->find('\n') + 1);
  }
  RedisLoad load(CheckedCommands(workload, keys, sha));
  if (Status connected = load.connect(ports); !connected) return connected.error();
  // Creating its keys is a part of a script's work.
  if (!script.empty()) return load;
  if (const auto filled = load.write_all(); !filled) return filled.error();
  return load;
}

/// The first write to a block of a log costs more than later ones, which are the steady state.
Status write_logs_once(const MeasuredSystem& cluster, std::uint32_t log_mb,
                       const tools::StopSignals& signals) {
  constexpr std::uint32_t kStateMb = 4;
  auto client = prepare_workload({.value_bytes = 8'192}, kStateMb * 128, cluster.ports());
  if (!client) return client.error();
  for (std::uint32_t written_mb = kStateMb; written_mb < log_mb; written_mb += kStateMb) {
    if (signals.wait(0)) return Error{"interrupted"};
    if (const auto written = client->write_all(); !written) return written.error();
  }
  return {};
}

annulus::Result<double> bytes_written_by_servers(const MeasuredSystem& system) {
  double sum = 0;
  for (const pid_t server : system.pids()) {
    const auto bytes = bytes_written_by(server);
    if (!bytes) return bytes.error();
    sum += static_cast<double>(*bytes);
  }
  return sum;
}

Status take_turn(WorkloadSeries& series, const RoundOptions& options,
                 const tools::StopSignals& signals) {
  const MeasuredSystem& system = series.contender.system;
  RedisLoad& client = series.client;
  if (Status connected = client.connect(system.ports()); !connected) return connected;
  // Even the shortest warm-up waits until the servers have accepted all connections.
  const auto warmed = client.run({.seconds = options.warmup, .signals = &signals});
  if (!warmed) return warmed.error();
  const auto before = bytes_written_by_servers(system);
  if (!before) return before.error();
  const auto run = client.run({.seconds = options.seconds, .signals = &signals});
  if (!run) return run.error();
  client.disconnect();
  if (Status settled = system.settle(); !settled) return settled;
  const auto after = bytes_written_by_servers(system);
  if (!after) return after.error();
  series.rates.push_back(run->per_second());
  series.latencies.push_back(run->latency());
  const auto commands = static_cast<double>(run->commands);
  const auto background = static_cast<double>(run->background_writes);
  series.background_rates.push_back(run->per_second() * background / commands);
  series.written_bytes.push_back((*after - *before) / (background != 0 ? background : commands));
  return {};
}

annulus::Result<std::vector<WorkloadSeries>> measure_workload(const WorkloadComparison& comparison,
                                                              const ClientWorkload& workload,
                                                              const tools::StopSignals& signals) {
  const auto failure = [&](const Contender& contender, const Error& error) {
    return Error{contender.name + ", workload " + workload.name + ": " + error.message};
  };
  std::vector<WorkloadSeries> both;
  for (const Contender& each : comparison.contenders) {
    auto client = prepare_workload(workload, comparison.round.keys, each.system.ports());
    if (!client) return failure(each, client.error());
    // The connections of both systems together could exceed the limit on open files.
    client->disconnect();
    if (Status settled = each.system.settle(); !settled) return failure(each, settled.error());
    both.push_back({each, std::move(client).value()});
  }
  for (std::uint32_t round = 0; round < comparison.rounds; ++round) {
    for (WorkloadSeries& series : both) {
      const Status done = take_turn(series, comparison.round, signals);
      if (!done) return failure(series.contender, done.error());
    }
  }
  for (WorkloadSeries& series : both) {
    // With expiry events a cluster is never idle, so its replicas cannot be compared.
    if (Status idle = set_keyspace_events(series.contender.system.ports().front(), ""); !idle)
      return failure(series.contender, idle.error());
    const Status verified = series.contender.system.verify(
        [&](std::uint16_t port) { return series.client.read_all_at(port); });
    if (!verified) return failure(series.contender, verified.error());
  }
  return both;
}

Result workload_result(const ClientWorkload& workload, const WorkloadSeries& series) {
  Result result{.experiment = "cluster",
                .label = series.contender.name + ": " + workload.label,
                .config = series.contender.config,
                .per_second = spread_of(series.rates).median};
  result.config["keys"] = std::to_string(series.client.commands().keys());
  result.config.insert({{"workload", workload.name},
                        {"connections", std::to_string(workload.connections)},
                        {"pipeline", std::to_string(workload.pipeline)},
                        {"read_percent", std::to_string(workload.read_percent)},
                        {"value_bytes", std::to_string(workload.value_bytes)}});
  for (const auto quantile : {&LatencyFigures::p50_us, &LatencyFigures::p99_us,
                              &LatencyFigures::p999_us, &LatencyFigures::max_us}) {
    result.latency.*quantile = spread_of(series.latencies, quantile).median;
  }
  note(result, "per_second", spread_of(series.rates));
  result.extra["written_bytes"] = spread_of(series.written_bytes).median;
  if (workload.background_writers != 0)
    note(result, "background_per_second", spread_of(series.background_rates));
  return result;
}

Status report_workload(const ClientWorkload& workload, const std::vector<WorkloadSeries>& both,
                       Report& report, RatioChart& chart) {
  Result ours = workload_result(workload, both[0]);
  const Result theirs = workload_result(workload, both[1]);
  const Spread ratio = spread_of_ratios(both[0].rates, both[1].rates);
  note(ours, "ratio", ratio);
  chart.rows.push_back({workload.label, ratio, {ours.per_second, theirs.per_second}});
  std::printf("%-18s %5.2f (%5.2f to %5.2f)", workload.name, ratio.median, ratio.least, ratio.most);
  for (const Result& each : {ours, theirs}) {
    std::printf(" | %10s %10.0f %7.0f %7.0f", grouped_text(each.per_second).c_str(),
                each.latency.p50_us, each.latency.p99_us, each.extra.at("written_bytes"));
    if (Status recorded = report.record(each); !recorded) return recorded;
  }
  std::printf("\n");
  if (workload.background_writers != 0) {
    std::printf("%-41s | %10s %26s | %10s\n", "    its writers, who cause the disk bytes",
                grouped_text(spread_of(both[0].background_rates).median).c_str(), "",
                grouped_text(spread_of(both[1].background_rates).median).c_str());
  }
  std::fflush(stdout);
  return {};
}

/// The chart may be shown without a page that explains it.
std::array<std::string, 2> chart_notes(const WorkloadComparison& comparison) {
  std::array<char, 200> text{};
  std::snprintf(text.data(), text.size(),
                "All servers and the client share %u cores and one disk. Bars are medians and "
                "lines are ranges, of %u × %g s.",
                std::thread::hardware_concurrency(), comparison.rounds, comparison.round.seconds);
  return {
      "Both sync every write (appendfsync always). Clients use all three servers of Annulus, and "
      "the other system's primary.",
      text.data()};
}

}  // namespace

Status compare_workloads(const WorkloadComparison& comparison, const tools::StopSignals& signals,
                         Report& report) {
  const auto& [ours, theirs] = comparison.contenders;
  const char* const columns = "commands/s median, us p99, us disk, B";
  std::printf(
      "\nLatency is that of a whole pipeline. Disk bytes are those of all servers for a command.\n"
      "%41s | %-37s | %s\n%-18s %-22s | %s | %s\n",
      "", ours.name.c_str(), theirs.name.c_str(), "workload", "ratio", columns, columns);
  std::fflush(stdout);
  if (Status written = write_logs_once(ours.system, comparison.log_mb, signals); !written)
    return written;
  RatioChart chart{.systems = {ours.name, theirs.name}, .notes = chart_notes(comparison)};
  for (const ClientWorkload& workload : kClientWorkloads) {
    const auto& names = comparison.names;
    if (!names.empty() && std::ranges::count(names, workload.name) == 0) continue;
    const auto both = measure_workload(comparison, workload, signals);
    if (!both) return both.error();
    if (Status done = report_workload(workload, *both, report, chart); !done) return done;
  }
  std::printf("%-18s %5.2f\n\n", "geometric mean", geometric_mean(chart));
  const std::string& path = comparison.svg_path;
  if (path.empty() || std::ofstream(path) << to_svg(chart) << std::flush) return {};
  return Error{"cannot write '" + path + "': check the directory and its space"};
}

}  // namespace annulus::bench
