#include "statemachine/execution/parallelizer.h"

namespace annulus::statemachine {

std::unique_ptr<Parallelizer> make_range_parallelizer(const ParallelizerOptions& options);
std::unique_ptr<Parallelizer> make_graph_parallelizer(const ParallelizerOptions& options);
std::unique_ptr<Parallelizer> make_bitmap_parallelizer(const ParallelizerOptions& options);

namespace {
/// A mode is a line here, and its file in the build.
constexpr ExecutionMode kModes[] = {
    {"ranges", make_range_parallelizer},
    {"sequential", nullptr},
    {"graph", make_graph_parallelizer},
    {"bitmap", make_bitmap_parallelizer},
};
}  // namespace

std::span<const ExecutionMode> execution_modes() { return kModes; }

const ExecutionMode* find_execution_mode(std::string_view name) {
  for (const ExecutionMode& mode : kModes) {
    if (mode.name == name) return &mode;
  }
  return nullptr;
}

std::vector<std::string> execution_mode_names() {
  std::vector<std::string> names;
  for (const ExecutionMode& mode : kModes) names.emplace_back(mode.name);
  return names;
}

}  // namespace annulus::statemachine
