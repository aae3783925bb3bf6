#include "statemachine/execution/parallelizers/parallelizer.h"

#include <algorithm>
#include <array>

namespace annulus::statemachine {
namespace {

constexpr std::array<ExecutionMode, 4> kExecutionModes{{
    {"ranges", make_ranges_parallelizer, true, true},
    {"sequential", make_sequential_parallelizer, false, true},
    {"graph", make_graph_parallelizer, true, false},
    {"bitmap", make_bitmap_parallelizer, true, false},
}};

}  // namespace

std::span<const ExecutionMode> execution_modes() { return kExecutionModes; }

const ExecutionMode* find_execution_mode(std::string_view name) {
  const auto* const found = std::ranges::find(kExecutionModes, name, &ExecutionMode::name);
  return found == kExecutionModes.end() ? nullptr : found;
}

std::vector<std::string> execution_mode_names() {
  std::vector<std::string> names;
  names.reserve(kExecutionModes.size());
  for (const ExecutionMode& mode : kExecutionModes) names.emplace_back(mode.name);
  return names;
}

const ExecutionMode& sequential_mode() { return *find_execution_mode("sequential"); }

}  // namespace annulus::statemachine
