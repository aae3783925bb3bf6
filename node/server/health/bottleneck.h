// Says which stage limits a process, and which setting would help.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "node/server/health/figures.h"
#include "node/server/status/finding.h"

namespace annulus::tools {

struct StageLoad {
  std::string node;
  std::string stage;  // such as "worker2"
  std::uint64_t cpu = 0;
  double busy = 0;  // the share of the time in which it did work
  /// It had work in nearly every turn, so its thread used all the time that it was given.
  bool is_never_idle = false;
  /// It spends much of the time in long turns, which delay everything else on its CPU.
  bool blocks_cpu = false;
};

/// The result is sorted by CPU.
std::vector<StageLoad> stage_loads(const Period& period);

/// Returns a limit, a note if every CPU has time left, or nothing without stages.
std::optional<Finding> describe_bottleneck(std::span<const StageLoad> stages);

}  // namespace annulus::tools
