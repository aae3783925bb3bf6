// Reads one node's figures from the registry of its process, for StatusReporter. A counter is named
// by its enumerator and a gauge by the constant that registers it, so a misspelled name does not
// compile, and zero can only mean that the figure is zero or that the node lacks its part.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "dataplane/counters.h"
#include "node/assembly/gauge_names.h"
#include "node/server/status/node_snapshot.h"

namespace annulus::tools {

/// It copies the node's counters when it is made, and calls a gauge only when that is needed. The
/// node must outlive it. Figures that several threads of the node have are added up.
class NodeCounters {
 public:
  NodeCounters(const dataplane::Registry& registry, const std::string& node);

  NodeFigures figures() const;
  /// Returns the rows of node_faults() whose figure is not zero.
  NodeSnapshot::Faults faults() const;

 private:
  struct Group {
    std::string stage;
    std::span<const char* const> names;
    std::vector<std::uint64_t> values;
  };

  template <typename Enum>
  std::uint64_t counter(Enum which) const;
  std::uint64_t gauge(const GaugeName& name) const;
  bool is_raised(const GaugeName& name) const;

  NodeFigures::Order order() const;
  NodeFigures::Log log() const;
  NodeFigures::Execution execution() const;
  NodeFigures::Transfer transfer() const;
  NodeFigures::Checkpoints checkpoints() const;
  std::optional<NodeFigures::SlowCommand> slow_command() const;
  std::optional<dataplane::Endpoint> large_packets_lost_to() const;

  std::vector<Group> groups_;
  std::vector<dataplane::Registry::Gauge> gauges_;
};

/// Returns how many commands the proxies of this process have refused, because they needed the keys
/// of several groups of replicas.
std::uint64_t commands_refused_at_border(const dataplane::Registry& registry);

/// Returns the times of the writes to the node's log, or null if it has no log.
const dataplane::Histogram* log_write_times(const dataplane::Registry& registry,
                                            const std::string& node);

}  // namespace annulus::tools
