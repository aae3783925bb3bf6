// Says which stage limits a process, and which setting would help.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "node/server/health/figures.h"
#include "node/server/status/process_report.h"

namespace annulus::tools {

/// The result is sorted by CPU.
std::vector<StageLoad> stage_loads(const Period& period);

/// Returns a limit, a note if every CPU has time left, or nothing without stages.
std::optional<Finding> describe_bottleneck(std::span<const StageLoad> stages);

}  // namespace annulus::tools
