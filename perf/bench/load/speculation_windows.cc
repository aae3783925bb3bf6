#include "perf/bench/load/speculation_windows.h"

#include <algorithm>
#include <map>
#include <numeric>

#include "statemachine/execution/speculation/speculation_trial.h"

namespace annulus::bench {
namespace {

using statemachine::SpeculationTrial;

/// Replicas take turns at answering, and differ by a network hop. A median would jump between their
/// times, so this is the mean without the fastest and the slowest eighth.
Nanos trimmed_mean(std::vector<Nanos> times) {
  std::ranges::sort(times);
  const auto kept = std::span(times).subspan(times.size() / 8, times.size() - times.size() / 8 * 2);
  return std::reduce(kept.begin(), kept.end()) / std::ssize(kept);
}

}  // namespace

void SpeculationWindows::record(consensus::Instance instance, Nanos response_time) {
  if (batches_.empty() || batches_.back().instance != raw(instance)) {
    batches_.push_back({raw(instance)});
  }
  batches_.back().response_time = std::max(batches_.back().response_time, response_time);
}

TrialCycles SpeculationWindows::cycles() const {
  constexpr std::size_t kWindows =
      SpeculationTrial::kCycleInstances / SpeculationTrial::kWindowInstances;
  std::map<std::uint64_t, std::array<std::vector<Nanos>, kWindows>> times;  // by cycle and window
  for (const auto& [instance, response_time] : batches_) {
    const std::uint64_t window =
        instance % SpeculationTrial::kCycleInstances / SpeculationTrial::kWindowInstances;
    times[instance / SpeculationTrial::kCycleInstances][window].push_back(response_time);
  }
  TrialCycles found;
  for (const auto& [cycle, windows] : times) {
    const std::size_t fewest = std::min(windows[0].size(), windows[1].size());
    if (2 * fewest < SpeculationTrial::kWindowInstances || found.count == found.cycles.size()) {
      continue;
    }
    std::vector<Nanos> means;
    for (const std::vector<Nanos>& window : windows) {
      if (!window.empty()) means.push_back(trimmed_mean(window));
    }
    found.cycles[found.count++] = {means[0], means[1],
                                   std::reduce(means.begin(), means.end()) / std::ssize(means)};
  }
  return found;
}

}  // namespace annulus::bench
