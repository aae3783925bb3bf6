#include "perf/bench/experiments/speculation_runs.h"

#include <algorithm>

#include "perf/bench/harness/forked.h"
#include "tools/cli/dev/local_servers.h"
#include "tools/cli/hub/hub_control.h"

namespace annulus::bench {
namespace {

Status measure_speculation(const WorkloadOptions& workload, const SpeculatedCommands& commands,
                           std::uint32_t delay_us, SpeculationRun& run) {
  std::array<SpeculationWindows, std::tuple_size_v<TimedBatches>> windows;  // They outlive the rig.
  const auto made = Rig::create(workload);
  if (!made) return made.error();
  Rig& rig = *made.value();
  if (workload.transport == "memif") {
    const std::string delay = " " + std::to_string(delay_us);
    const auto told = tools::tell_hub(rig.servers().directory() + "/hub", "delay" + delay + delay);
    if (!told) return told.error();
  }
  const auto full = rig.count(0, commands.full_load);
  if (!full) return full.error();
  run.full_load_per_second =
      1e9 * static_cast<double>(full->commands) / static_cast<double>(full->time);
  for (std::size_t i = 0; i < windows.size(); ++i) {
    rig.set_windows(&windows[i]);
    const auto counted = rig.count(0, commands.batches[i]);
    if (!counted) return counted.error();
    if (!workload.speculation && counted->answered_early != 0) {
      return Error{"replicas speculated although speculation is off; this is a bug"};
    }
    run.cycles[i] = windows[i].cycles();
  }
  return rig.finish();
}

}  // namespace

annulus::Result<SpeculationRun> run_real_speculation(WorkloadOptions workload,
                                                     const SpeculatedCommands& commands,
                                                     std::uint32_t delay_us) {
  workload.load.service = commands.service;
  workload.load.mix = commands.mix;
  workload.load.script_command = commands.script_command;
  workload.load.scan_parts = 1;
  workload.load.knows_instances = true;
  workload.batch = commands.batches.back();
  SpeculationRun run;
  const Status done =
      run_forked([&] { return measure_speculation(workload, commands, delay_us, run); }, &run);
  if (!done) return done.error();
  return run;
}

annulus::Result<SpeculationRun> run_emulated_speculation(const WorkloadOptions& workload,
                                                         const SpeculatedCommands& commands,
                                                         EmulationOptions point) {
  point.load = emulated_load_named(commands.emulated_load);
  point.keys = static_cast<std::uint32_t>(workload.load.keys);
  point.speculates = workload.speculation;
  point.orders_reads = true;
  point.timed_batches = commands.batches;
  point.timed_seconds = workload.seconds;
  const auto figures = emulate(point);
  if (!figures) return figures.error();
  return SpeculationRun{figures->timed_batches, figures->per_second[0]};
}

}  // namespace annulus::bench
