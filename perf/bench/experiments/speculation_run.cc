#include "perf/bench/experiments/speculation_run.h"

#include <algorithm>
#include <string>

#include "perf/bench/harness/forked.h"
#include "tools/cli/dev/local_servers.h"
#include "tools/cli/hub/hub_control.h"

namespace annulus::bench {
namespace {

/// A stalled machine may complete no command in a short measurement. It is then repeated.
annulus::Result<SpeculationFigures> measure_load(Rig& rig, std::uint32_t outstanding) {
  constexpr std::uint32_t kAttempts = 20;
  for (std::uint32_t attempt = 0; attempt < kAttempts; ++attempt) {
    const auto counted = rig.count(0, outstanding);
    if (!counted) return counted.error();
    if (counted->commands == 0) continue;
    const auto executed = static_cast<double>(std::max<std::uint64_t>(counted->executed, 1));
    return SpeculationFigures{
        .per_second =
            1e9 * static_cast<double>(counted->commands) / static_cast<double>(counted->time),
        .latency = latency_figures(counted->latency),
        .speculated_share = static_cast<double>(counted->answered_early) / executed,
        .rolled_back_share = static_cast<double>(counted->rolled_back) / executed};
  }
  return Error{"no command completed while it was measured; give it more --seconds"};
}

Status measure_loads(const WorkloadOptions& options, std::uint32_t delay_us,
                     const SpeculationLoads& loads, SpeculationRun& figures) {
  const auto made = Rig::create(options);
  if (!made) return made.error();
  Rig& rig = *made.value();
  if (const auto loaded = rig.load(); !loaded) return loaded.error();
  if (options.transport == "memif") {
    const std::string delay = " " + std::to_string(delay_us);
    const auto told = tools::tell_hub(rig.servers().directory() + "/hub", "delay" + delay + delay);
    if (!told) return told.error();
  }
  for (std::size_t i = 0; i < loads.size(); ++i) {
    const auto measured = measure_load(rig, loads[i]);
    if (!measured) return measured.error();
    figures[i] = measured.value();
    if (!options.speculation && figures[i].speculated_share != 0) {
      return Error{"replicas speculated although speculation is off; this is a bug"};
    }
  }
  Result verdict;
  if (Status finished = rig.finish(verdict); !finished) return finished;
  if (!verdict.hashes_compared || verdict.state_hashes_equal) return {};
  return Error{"the replicas differ: the figures are void, and this is a bug"};
}

}  // namespace

annulus::Result<SpeculationRun> run_speculation(const WorkloadOptions& options,
                                                std::uint32_t delay_us,
                                                const SpeculationLoads& loads) {
  SpeculationRun figures;
  const Status done =
      run_forked([&] { return measure_loads(options, delay_us, loads, figures); }, &figures);
  if (!done) return done.error();
  return figures;
}

}  // namespace annulus::bench
