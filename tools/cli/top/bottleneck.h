// Says which stage limits the processes of a machine, and which setting would help.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

namespace annulus::tools {

struct StageLoad {
  std::string process;
  std::string node;
  std::string stage;  // such as "worker2"
  std::uint64_t cpu = 0;
  double busy = 0;  // the share of the time in which it did work
};

/// Returns the lines for `annulus top`, and none without stages.
std::vector<std::string> describe_bottleneck(std::span<const StageLoad> stages);

}  // namespace annulus::tools
