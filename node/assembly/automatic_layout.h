// Decides how many workers and proxy threads a server runs, and which further stages.
#pragma once

#include "dataplane/core_map.h"
#include "node/assembly/server.h"
#include "node/config.h"

namespace annulus::tools {

/// Returns the process settings of `config`, with the host's best CPUs divided among the stages
/// by their costs. That needs a server that has its machine to itself, and no [cores] table. The
/// number of proxy threads, and so the ports, change only with proxy_threads = "auto".
ProcessConfig with_automatic_layout(const Config& config, const Server& server,
                                    const dataplane::Host& host);

/// Whether [cores] asks for an optional stage of a node, with a list of CPUs or with "auto".
inline bool has_stage(const ProcessConfig& process, const std::string& node,
                      const std::string& role) {
  return process.cores.contains(role) || process.cores.contains(node + "." + role);
}

}  // namespace annulus::tools
