// The values of a cluster's counters at one moment, whether its nodes are in this process or not.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "dataplane/counters.h"
#include "dataplane/result.h"

namespace annulus::bench {

class CounterValues {
 public:
  struct Value {
    std::string node;
    std::string stage;
    std::string name;
    std::uint64_t count = 0;
  };

  CounterValues() = default;
  explicit CounterValues(const dataplane::Registry& registry);
  /// Adds the counters and gauges of all nodes in a telemetry snapshot.
  Status add_snapshot(const std::string& json);
  /// Adds the counters of a node in another process, whose telemetry socket is in `directory`.
  Status fetch(const std::string& directory, const std::string& node);

  /// The sum of one counter over all nodes that have it.
  std::uint64_t sum(std::string_view stage, std::string_view name) const;
  /// The value of a counter or gauge on each node that has it, or only on `node`. Fails if there
  /// is none, so that a missing metric is never taken for a zero.
  annulus::Result<std::vector<std::uint64_t>> each(std::string_view stage, std::string_view name,
                                                   std::string_view node = {}) const;
  /// The largest of those values.
  annulus::Result<std::uint64_t> most(std::string_view stage, std::string_view name,
                                      std::string_view node = {}) const;
  const std::vector<Value>& all() const { return values_; }

 private:
  std::vector<Value> values_;
};

}  // namespace annulus::bench
