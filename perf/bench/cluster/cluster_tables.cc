#include "perf/bench/cluster/cluster_tables.h"

#include <algorithm>
#include <cstdio>

#include "perf/bench/result_text.h"

namespace annulus::bench {
namespace {

constexpr double kBusiestStageNsMax = 150;

/// The figures of one load on one system, from each round.
using LoadRounds = std::vector<LoadFigures>;

LoadRounds peaks_of(const SystemFigures& system, std::size_t load) {
  LoadRounds rounds;
  for (const RoundFigures& round : system.rounds) rounds.push_back(round.peaks[load]);
  return rounds;
}

template <typename Figure>
double median_of_sums(const LoadRounds& rounds, Figure figure) {
  const auto sum = [&](const LoadFigures& round) {
    double total = 0;
    for (const ServerWork& server : round.servers) total += std::invoke(figure, server);
    return total;
  };
  return spread_of(rounds, sum).median;
}

/// Another server may coordinate in each round, so the maximum is taken within a round.
template <typename Figure>
double median_of_maxima(const LoadRounds& rounds, Figure figure) {
  const auto most = [&](const LoadFigures& round) {
    double found = 0;
    for (const ServerWork& server : round.servers)
      found = std::max(found, std::invoke(figure, server));
    return found;
  };
  return spread_of(rounds, most).median;
}

Result load_result(const SystemFigures& system, const ClusterLoad& load, const LoadRounds& rounds) {
  Result result{.experiment = "cluster", .label = system.name + ": " + load.label};
  result.config = system.config;
  result.config.insert({{"command", load.writes ? "SET" : "GET"},
                        {"value_bytes", std::to_string(load.value_bytes)},
                        {"pipeline", std::to_string(load.pipeline)},
                        {"connections", std::to_string(load.connections)}});
  const Spread rate = spread_of(rounds, &LoadFigures::per_second);
  result.per_second = rate.median;
  note(result, "per_second", rate);
  for (const auto quantile : {&LatencyFigures::p50_us, &LatencyFigures::p99_us,
                              &LatencyFigures::p999_us, &LatencyFigures::max_us}) {
    result.latency.*quantile =
        spread_of(rounds, [&](const LoadFigures& round) { return round.latency.*quantile; }).median;
  }
  for (const auto& entry : rounds.front().servers.front().stage_ns) {
    result.cpu_ns_per_command[entry.first] = median_of_maxima(
        rounds, [&](const ServerWork& server) { return server.stage_ns.at(entry.first); });
  }
  result.extra["servers_cpu_ns"] = median_of_sums(rounds, &ServerWork::cpu_ns);
  result.extra["client_cpu_ns"] = spread_of(rounds, &LoadFigures::client_cpu_ns).median;
  result.extra["sent_bytes"] = median_of_sums(rounds, &ServerWork::sent_bytes);
  result.extra["written_bytes"] = median_of_sums(rounds, &ServerWork::written_bytes);
  double& errors = result.extra["error_replies"];
  for (const LoadFigures& round : rounds) errors += static_cast<double>(round.errors);
  return result;
}

Result peak_result(const SystemFigures& system, const SystemFigures& single, std::size_t load) {
  Result result = load_result(system, kClusterLoads[load], peaks_of(system, load));
  std::vector<double> ratios;
  for (std::size_t i = 0; i < system.rounds.size(); ++i) {
    ratios.push_back(system.rounds[i].peaks[load].per_second /
                     single.rounds[i].peaks[load].per_second);
  }
  note(result, "ratio", spread_of(ratios));
  if (system.copied) result.extra["copied_bytes"] = (*system.copied)[load];
  return result;
}

void add_cluster_targets(const std::string& single, std::size_t load, Result& result) {
  std::array<char, 100> text{};
  if (const double wanted = kClusterLoads[load].target_ratio; wanted != 0) {
    std::snprintf(text.data(), text.size(), "at least %.1f times %s", wanted, single.c_str());
    result.targets.push_back(
        {text.data(), "three copies against one", result.extra["ratio"] >= wanted});
  }
  if (load != kCurveLoad) return;
  const bool met = std::ranges::all_of(result.cpu_ns_per_command, [](const auto& stage) {
    return stage.second <= kBusiestStageNsMax;
  });
  std::snprintf(text.data(), text.size(), "no stage takes more than %.0f ns", kBusiestStageNsMax);
  result.targets.push_back({text.data(), "a core for each stage", met});
}

void print_peak(const std::string& system, const Result& result) {
  const auto& extra = result.extra;
  std::printf("%-33s %7.1f (%6.1f to %6.1f) %5.2f (%4.2f to %4.2f) %10.0f %8.0f\n", system.c_str(),
              result.per_second / 1e3, extra.at("per_second_least") / 1e3,
              extra.at("per_second_most") / 1e3, extra.at("ratio"), extra.at("ratio_least"),
              extra.at("ratio_most"), result.latency.p50_us, result.latency.p99_us);
  std::printf("    per command: CPU time %.0f ns, client %.0f ns; %.0f B sent, %.0f B written",
              extra.at("servers_cpu_ns"), extra.at("client_cpu_ns"), extra.at("sent_bytes"),
              extra.at("written_bytes"));
  if (extra.contains("copied_bytes")) std::printf(", %.0f B copied", extra.at("copied_bytes"));
  std::printf("\n");
  if (!result.cpu_ns_per_command.empty()) {
    std::printf("    CPU time of each stage, on its busiest server");
    char separator = ':';
    for (const auto& [stage, ns] : result.cpu_ns_per_command) {
      std::printf("%c %s %.0f ns", separator, stage.c_str(), ns);
      separator = ',';
    }
    std::printf("\n");
  }
  if (const double errors = extra.at("error_replies"); errors != 0) {
    std::printf("    %.0f commands were answered with an error and sent again\n", errors);
  }
}

Status report_peaks(const std::vector<SystemFigures>& systems, Report& report) {
  for (std::size_t load = 0; load < kClusterLoads.size(); ++load) {
    std::printf("\n%-33s %26s %20s %10s %8s\n", kClusterLoads[load].label, "1,000 commands/s",
                "ratio to one server", "median, us", "p99, us");
    for (const SystemFigures& system : systems) {
      Result result = peak_result(system, systems[1], load);
      if (&system == &systems.front()) add_cluster_targets(systems[1].name, load, result);
      print_peak(system.name, result);
      if (Status recorded = report.record(result); !recorded) return recorded;
    }
  }
  return {};
}

Status report_curve(const SystemFigures& system, Report& report, std::vector<Panel>& panels) {
  for (std::size_t point = 0; point < kCurveShares.size(); ++point) {
    LoadRounds rounds;
    for (const RoundFigures& round : system.rounds) rounds.push_back(round.curve[point]);
    Result result = load_result(system, kClusterLoads[kCurveLoad], rounds);
    const auto percent = static_cast<int>(100 * kCurveShares[point]);
    const double offered = spread_of(rounds, &LoadFigures::offered_per_second).median;
    result.label += ", " + std::to_string(percent) + " % of the peak";
    result.extra["offered_per_second"] = offered;
    const LatencyFigures& latency = result.latency;
    std::printf("%-33s %6d %% %10s %10s %10.0f %9.0f %9.0f\n",
                point == 0 ? system.name.c_str() : "", percent, grouped_text(offered).c_str(),
                grouped_text(result.per_second).c_str(), latency.p50_us, latency.p99_us,
                latency.p999_us);
    const char* const x_label = "offered load, thousands of commands a second";
    add_point(panels, {"Median latency", x_label, "us"}, system.name, offered / 1e3,
              latency.p50_us);
    add_point(panels, {"p99 latency", x_label, "us"}, system.name, offered / 1e3, latency.p99_us);
    if (Status recorded = report.record(result); !recorded) return recorded;
  }
  return {};
}

}  // namespace

Status report_cluster(const std::vector<SystemFigures>& systems, Report& report,
                      std::vector<Panel>& panels) {
  if (Status reported = report_peaks(systems, report); !reported) return reported;
  std::printf("\nLatency against offered load\n%-33s %8s %10s %10s %10s %9s %9s\n",
              kClusterLoads[kCurveLoad].label, "of peak", "offered/s", "answered/s", "median, us",
              "p99, us", "p99.9, us");
  for (const SystemFigures& system : systems) {
    if (Status reported = report_curve(system, report, panels); !reported) return reported;
  }
  return {};
}

}  // namespace annulus::bench
