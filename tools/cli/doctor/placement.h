// Where the threads and the memory of a running server are. It only reads files of /proc.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "tools/cli/doctor/machine.h"

namespace annulus::doctor {

struct RunningServer {
  std::string name;
  pid_t pid = 0;
  dataplane::CpuList port_cpus = {};  // on the NUMA node of its card; empty without one
};

/// Finds stages that are away from the card's NUMA node, other threads that can disturb a pinned
/// stage, and memory that is away from the stages.
std::vector<Finding> check_placement(const Machine& machine, const RunningServer& server);

}  // namespace annulus::doctor
