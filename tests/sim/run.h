// One seed from beginning to end: cluster, load, faults, healing, checks, report.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "tests/sim/cluster/cluster.h"

namespace annulus::sim {

struct RunOptions {
  std::uint64_t seed = 1;
  /// 0, or another order of polls and other luck on the network for the same cluster, load and
  /// faults: a neighbour of the run that the seed is by itself.
  std::uint64_t schedule = 0;
  std::uint32_t commands = 5'000;
  std::uint32_t faults = 60;
  /// Which kinds of fault occur, and how often, is drawn from the seed too; nodes may crash.
  bool mix = false;
  /// The faults and the load are those of faults/liveness_scenario.h instead.
  bool liveness = false;
  /// The whole run is that of faults/founding_scenario.h instead.
  bool founding = false;
  /// The whole run is that of faults/clock_scenario.h instead.
  bool clocks = false;
  /// The whole run is that of faults/lease_scenario.h instead.
  bool leases = false;
  /// The cluster and its load have all features at once; see draw_everything_plan().
  bool everything = false;
  /// The cluster is split, and its tag rules change; see cluster/tag_operator.h.
  bool tags = false;
  /// Gateways with named sessions die and start again; see cluster/gateways.h.
  bool gateways = false;
  /// If not empty, only these of the planned faults happen, by number; what else the seed decides
  /// stays as it is.
  std::vector<std::uint32_t> only;
  bool tell = false;  // keep a transcript

  /// How many of the modes with their own plan and rare paths are chosen.
  int own_plans() const { return int{everything} + int{tags} + int{gateways}; }
  bool has_own_faults() const { return liveness || founding || clocks || leases; }
};

struct RunReport {
  std::uint64_t seed = 0;
  std::string failure;  // empty: every check passed
  std::string plan;
  std::uint64_t trace_hash = 0;
  std::uint64_t trace_events = 0;
  std::uint64_t commands = 0;
  Nanos simulated = 0;
  Nanos healed = 0;  // of it, after the last fault
  std::uint64_t polls = 0;
  std::array<std::uint64_t, static_cast<std::size_t>(FaultKind::kCount)> faults{};
  std::uint64_t faults_total() const;
  bool rolled_back() const;  // Some replica has undone a speculated write.
  std::vector<std::string> transcript;
  /// "group.counter", summed over nodes, from the production registry and the world's own.
  std::map<std::string, std::uint64_t> counters;
};

/// Prints in how many of some seeds writes were rolled back. Returns false if that is less than a
/// tenth, unless the seeds are too few to tell.
bool report_rollbacks(std::uint64_t rolled_back, std::uint64_t seeds);

/// Prints how often some seeds have taken the rare paths of their mode. Returns false if they never
/// took one, unless they are too few to tell.
bool report_rare_paths(const RunOptions& mode, const std::map<std::string, std::uint64_t>& counters,
                       std::uint64_t seeds);

RunReport run_seed(const RunOptions& options);

/// How many faults the seed plans.
std::uint32_t planned_faults(const RunOptions& options);

}  // namespace annulus::sim
