// A copy of a process's counters at one time, and what has happened between two such copies.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "dataplane/counters.h"
#include "dataplane/cpu_quota.h"

namespace annulus::tools {

struct FigureKey {
  std::string node;
  std::string stage;
  std::string name;
  auto operator<=>(const FigureKey&) const = default;
};

struct Figures {
  /// Reads the figures of this process.
  static Figures read(const dataplane::Registry& registry);

  /// Returns 0 if there is no such figure.
  double value(const FigureKey& key) const;
  /// Returns the values of one figure by node.
  std::map<std::string, double> by_node(std::string_view stage, std::string_view name) const;

  double time_seconds = 0;  // on a monotonic clock
  double cycles_per_second = 1;
  std::map<FigureKey, std::uint64_t> values;  // counters and gauges
  /// The key is the node and the name.
  std::map<std::pair<std::string, std::string>, dataplane::Histogram::Snapshot> histograms;
  dataplane::CpuThrottling throttling;
};

/// A counter that has fallen belongs to a node that has started again, and counts from zero.
struct Period {
  const Figures& before;
  const Figures& now;

  double seconds() const { return now.time_seconds - before.time_seconds; }
  double growth(const FigureKey& key) const;
  /// Returns the growth in a second, or 0 if no time has passed.
  double rate(const FigureKey& key) const { return seconds() > 0 ? growth(key) / seconds() : 0; }
  /// Returns the sum of the rates of all nodes.
  double total_rate(const std::string& stage, const std::string& name) const;
  /// Returns what a node has recorded in this period, or all nodes if `node` is empty.
  dataplane::Histogram::Snapshot recorded(std::string_view name, std::string_view node = {}) const;
};

}  // namespace annulus::tools
