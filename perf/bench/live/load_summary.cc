#include "perf/bench/live/load_summary.h"

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdio>

#include "node/server/health/units.h"
#include "perf/bench/result_text.h"

namespace annulus::bench {
namespace {

using tools::duration_text;
using tools::percent_text;

/// The verdict of a server takes a CPU for saturated at the same share.
constexpr double kGeneratorSaturated = 0.8;
constexpr double kChartColumns = 60;

std::string step_table_line(const StepCells& cells) {
  std::array<char, 200> line{};
  std::snprintf(line.data(), line.size(), "%10s %10s %8s %8s %8s %9s  %-26s %s", cells[0].c_str(),
                cells[1].c_str(), cells[2].c_str(), cells[3].c_str(), cells[4].c_str(),
                cells[5].c_str(), cells[6].c_str(), cells[7].c_str());
  const std::string text = line.data();
  return text.substr(0, text.find_last_not_of(' ') + 1) + "\n";
}

std::string offered_text(const LoadStep& step) {
  return grouped_text(static_cast<double>(step.offered_per_second));
}

std::string best_step_text(const ObservedStep* best) {
  if (best == nullptr) {
    return "The cluster kept up with no step; lower --rate or --rates, or use more --seconds.\n";
  }
  return "The cluster kept up with " + offered_text(best->load) +
         " commands/s, at a median latency of " + duration_text(1e3 * best->load.latency.p50_us) +
         " and a p99 of " + duration_text(1e3 * best->load.latency.p99_us) + ".\n";
}

/// The busiest server comes first.
std::vector<const ServerReport*> servers_with_findings(const ObservedStep& step) {
  std::vector<const ServerReport*> servers;
  for (const ServerReport& server : step.servers) {
    if (!server.findings.empty()) servers.push_back(&server);
  }
  std::ranges::stable_sort(servers, std::greater{}, &ServerReport::busy);
  return servers;
}

/// Servers often find the same, so each sentence appears once.
std::string findings_text(const std::vector<const ServerReport*>& servers) {
  std::string text;
  const auto is_new = [&](const std::string& part) { return text.find(part) == std::string::npos; };
  for (const ServerReport* server : servers) {
    for (const tools::Finding& finding : server->findings) {
      if (is_new(finding.text)) text += "  " + server->process + ": " + finding.text + "\n";
      if (is_new(finding.advice)) text += "    " + finding.advice + "\n";
    }
  }
  return text;
}

}  // namespace

const ServerReport* ObservedStep::busiest() const {
  return servers.empty() ? nullptr : &*std::ranges::max_element(servers, {}, &ServerReport::busy);
}

const ObservedStep* fastest_kept_up(const std::vector<ObservedStep>& steps) {
  const ObservedStep* best = nullptr;
  for (const ObservedStep& step : steps) {
    if (!step.load.kept_up()) continue;
    if (best == nullptr || step.load.offered_per_second > best->load.offered_per_second)
      best = &step;
  }
  return best;
}

std::string comma_separated(const std::vector<std::string>& names) {
  std::string text;
  for (const std::string& name : names) text += (text.empty() ? "" : ", ") + name;
  return text;
}

std::string step_table_heading() {
  return step_table_line({"offered", "answered", "median", "p99", "p99.9", "generator"}) +
         step_table_line({"commands/s", "commands/s", "latency", "latency", "latency", "busy",
                          "busiest stage"});
}

StepCells step_cells(const ObservedStep& step) {
  const LoadStep& load = step.load;
  const ServerReport* const busiest = step.busiest();
  std::string remark = load.kept_up() ? "" : "fell behind";
  if (load.failed != 0) remark = grouped_text(static_cast<double>(load.failed)) + " failed";
  return {
      offered_text(load),
      grouped_text(load.per_second()),
      duration_text(1e3 * load.latency.p50_us),
      duration_text(1e3 * load.latency.p99_us),
      duration_text(1e3 * load.latency.p999_us),
      percent_text(load.generator_busy),
      busiest == nullptr ? "unknown" : busiest->busiest_stage + " " + percent_text(busiest->busy),
      remark};
}

std::string step_table_row(const ObservedStep& step) { return step_table_line(step_cells(step)); }

std::string latency_chart(const std::vector<ObservedStep>& steps) {
  std::vector<LoadStep> sorted;
  double lowest = HUGE_VAL;
  double highest = 0;
  const auto decades = [](double us) { return std::log10(std::max(us, 1.0)); };
  for (const ObservedStep& step : steps) {
    sorted.push_back(step.load);
    lowest = std::min(lowest, std::floor(decades(step.load.latency.p50_us)));
    highest = std::max(highest, std::floor(decades(step.load.latency.p99_us)) + 1);
  }
  std::ranges::stable_sort(sorted, {}, &LoadStep::per_second);
  const auto column = [&](double decade) {
    return static_cast<std::size_t>(kChartColumns * (decade - lowest) / (highest - lowest));
  };
  std::string chart = "commands/s  latency: # up to the median, - up to p99\n";
  for (const LoadStep& step : sorted) {
    std::string bar(column(decades(step.latency.p50_us)) + 1, '#');
    bar.resize(column(decades(step.latency.p99_us)) + 1, '-');
    std::string rate = grouped_text(step.per_second());
    rate.insert(0, 10 - std::min<std::size_t>(rate.size(), 10), ' ');
    chart += rate + "  " + bar + (step.kept_up() ? "\n" : " (fell behind)\n");
  }
  std::string axis;
  for (int decade = static_cast<int>(lowest); decade <= highest; ++decade) {
    constexpr const char* kUnits[] = {" us", " ms", " s"};
    const int unit = std::min(decade / 3, 2);
    axis.resize(column(decade), ' ');
    axis += "|1" + std::string(static_cast<std::size_t>(decade - 3 * unit), '0') + kUnits[unit];
  }
  return chart + std::string(12, ' ') + axis + "\n";
}

LoadConclusion conclude_load(const std::vector<ObservedStep>& steps,
                             const std::string& in_flight_options) {
  const ObservedStep* const best = fastest_kept_up(steps);
  const ObservedStep* highest = &steps.front();
  for (const ObservedStep& step : steps) {
    if (step.load.offered_per_second >= highest->load.offered_per_second) highest = &step;
  }
  std::string text = best_step_text(best);
  if (highest->load.kept_up()) {
    return {best, "not_reached",
            text + "No limit was reached; allow more with --max-rate or --rates.\n"};
  }
  text += "It fell behind at " + offered_text(highest->load) + " commands/s. ";
  const auto servers = servers_with_findings(*highest);
  if (highest->load.generator_busy >= kGeneratorSaturated) {
    text += "The load generator was the limit: it was busy " +
            percent_text(highest->load.generator_busy) +
            " of the time.\nThe cluster may be faster. Give the generator CPUs of its own, or run "
            "several at once.\n";
    if (!servers.empty()) text += "The servers also reported:\n" + findings_text(servers);
    return {best, "generator", text};
  }
  if (!servers.empty()) {
    return {best, servers.front()->findings.front().cause,
            text + "The servers reported:\n" + findings_text(servers)};
  }
  if (highest->servers.empty()) {
    return {best, "unknown",
            text +
                "The limit is unknown, because no server's counters were read.\n"
                "Name the servers with --config, --metrics or --dir.\n"};
  }
  return {best, "in_flight",
          text + "No server reported a limit.\nThe busiest stage was " +
              highest->busiest()->busiest_stage + ", at " + percent_text(highest->busiest()->busy) +
              ".\n"
              "The load may have had too few commands in flight; raise " +
              in_flight_options + ".\n"};
}

}  // namespace annulus::bench
