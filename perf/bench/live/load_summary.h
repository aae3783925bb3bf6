// Turns the steps of `annulus bench load` into text: the rows of its table, a chart of latency
// against throughput, and the conclusion about what the limit was.
#pragma once

#include <array>
#include <string>
#include <vector>

#include "perf/bench/live/load_target.h"
#include "perf/bench/live/server_reports.h"

namespace annulus::bench {

struct ObservedStep {
  LoadStep load;
  std::vector<ServerReport> servers = {};       // as they answered near the end of the step
  std::vector<tools::TraceReport> traces = {};  // They are fetched only for a page.

  /// Returns the server with the busiest stage, or null if none has answered.
  const ServerReport* busiest() const;
};

/// Returns null if no step has kept up.
const ObservedStep* fastest_kept_up(const std::vector<ObservedStep>& steps);

std::string comma_separated(const std::vector<std::string>& names);

/// The two rates, three latencies, the generator's load, the busiest stage and a remark.
using StepCells = std::array<std::string, 8>;
StepCells step_cells(const ObservedStep& step);
std::string step_table_heading();
std::string step_table_row(const ObservedStep& step);
/// It has one bar for each step, in the order of their throughput.
std::string latency_chart(const std::vector<ObservedStep>& steps);

struct LoadConclusion {
  const ObservedStep* best = nullptr;  // the fastest step that kept up, if any did
  /// This is "not_reached", "generator", "in_flight", "unknown", or the cause of a server's
  /// finding.
  std::string limit;
  std::string text;
};
/// `in_flight_options` names the options that allow more commands in flight.
LoadConclusion conclude_load(const std::vector<ObservedStep>& steps,
                             const std::string& in_flight_options);

}  // namespace annulus::bench
