// Decides which further stages a server runs if its configuration has no [cores] table.
#pragma once

#include "dataplane/core_map.h"
#include "node/assembly/server.h"
#include "node/config.h"

namespace annulus::tools {

/// Returns the process settings of `config`, with a stage or a worker added for each of the best
/// CPUs that is left, up to a limit. Only a DPDK server that has its machine to itself gets any.
ProcessConfig with_automatic_layout(const Config& config, const Server& server,
                                    const dataplane::Host& host);

/// Whether [cores] asks for an optional stage of a node, with a list of CPUs or with "auto".
inline bool has_stage(const ProcessConfig& process, const std::string& node,
                      const std::string& role) {
  return process.cores.contains(role) || process.cores.contains(node + "." + role);
}

}  // namespace annulus::tools
