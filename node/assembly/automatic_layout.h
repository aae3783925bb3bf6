// Decides how many workers and proxy threads a server runs, and which further stages.
#pragma once

#include <algorithm>

#include "dataplane/core_map.h"
#include "node/assembly/server.h"
#include "node/config.h"

namespace annulus::tools {

/// Returns the process settings of `config`, with the host's best CPUs divided among the stages
/// by their costs. That needs a server that has its machine to itself, and no [cores] table. The
/// number of proxy threads, and so the ports, change only with proxy_threads = "auto". It also
/// notes whether each stage then has a CPU of its own.
ProcessConfig with_automatic_layout(const Config& config, const Server& server,
                                    const dataplane::Host& host);

/// Whether [cores] asks for an optional stage of a node, with a list of CPUs or with "auto".
inline bool has_stage(const ProcessConfig& process, const std::string& node,
                      const std::string& role) {
  return process.cores.contains(role) || process.cores.contains(node + "." + role);
}

/// A replica needs one only for long replies, so it gets one only by its own name.
inline bool has_transport_stage(const ProcessConfig& process, const NodeConfig& node) {
  if (node.kind == NodeKind::kAcceptor) return has_stage(process, node.name, "transport");
  return node.kind == NodeKind::kReplica && process.cores.contains(node.name + ".transport");
}

/// The CPUs that [cores] names for a stage of the node. It is 0 if it names none, or says "auto".
inline std::uint32_t named_cpus(const ProcessConfig& process, const std::string& node,
                                const std::string& role) {
  for (const std::string& key : {node + "." + role, role}) {
    if (!process.cores.contains(key)) continue;
    // A list that is wrong is refused where the stages are placed.
    const auto cpus = dataplane::parse_cpu_list(process.cores.at(key));
    if (cpus) return static_cast<std::uint32_t>(cpus->size());
  }
  return 0;
}

/// The sender stages of the server whose first node this is.
inline std::uint32_t sender_stages_of(const ProcessConfig& process, const NodeConfig& first) {
  if (first.device.empty() || !has_stage(process, first.name, "sender")) return 0;
  const std::uint32_t named = named_cpus(process, first.name, "sender");
  return named == 0 ? process.automatic_senders : std::min(named, kSenderStagesMax);
}

}  // namespace annulus::tools
