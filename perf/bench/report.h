// Results: one JSON object each, a table for people, and the machine they were measured on.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "dataplane/counters.h"
#include "dataplane/result.h"

namespace annulus::bench {

struct LatencyFigures {
  double p50_us = 0;
  double p99_us = 0;
  double p999_us = 0;
  double max_us = 0;
};
LatencyFigures latency_figures(const dataplane::Histogram::Snapshot& snapshot);

/// A figure that was to be reached, with the estimate it was derived from. Only the JSON has it.
struct Target {
  std::string text;  // "at least 3.0 M commands/s"
  std::string estimate;
  bool met = false;
};

struct Result {
  std::string experiment;
  std::string label;  // distinguishes alternatives of one run
  std::map<std::string, std::string> config;
  double per_second = 0;
  std::string unit = "commands/s";
  LatencyFigures latency;
  bool has_latency = true;
  std::map<std::string, double> cpu_ns_per_command;  // useful cycles by role
  bool hashes_compared = false;
  bool state_hashes_equal = false;
  std::map<std::string, double> extra;  // Names end in their unit; result_text.cc words them.
  std::vector<Target> targets;
};

/// A figure over several rounds.
struct Spread {
  double least = 0;
  double median = 0;
  double most = 0;
};
/// There must be at least one value. The median of an even number is the mean of the middle two.
Spread spread_of(std::vector<double> values);
/// The spread of what `figure`, a function or a member, takes from each round.
template <typename Round, typename Figure>
Spread spread_of(const std::vector<Round>& rounds, Figure figure) {
  std::vector<double> values;
  for (const Round& round : rounds) values.push_back(std::invoke(figure, round));
  return spread_of(std::move(values));
}
/// The spread of `values[i] / base[i]`.
Spread spread_of_ratios(std::vector<double> values, const std::vector<double>& base);
/// Adds it to `extra`: the median as `name`, the others with endings.
void note(Result& result, const std::string& name, const Spread& values);

/// What a figure depends on and a reader cannot see: processor, kernel, commit, and how far apart
/// the two cores are in this run (they float over host cores).
nlohmann::json machine();

nlohmann::json to_json(const Result& result);

/// Where results go as they come: a table on stdout and, with a path, a file of one JSON object a
/// line.
class Report {
 public:
  explicit Report(std::string path) : path_(std::move(path)) {}
  /// Fails when the file cannot be written, or the result is void because replicas differ.
  Status add(const Result& result);
  /// Like add(), but prints nothing: for an experiment that prints a table of its own.
  Status record(const Result& result);
  /// Writes a result that another process has recorded.
  Status append(const nlohmann::json& result);

 private:
  std::string path_;
};

}  // namespace annulus::bench
