#include "node/assembly/automatic_layout.h"

#include <algorithm>
#include <string_view>

namespace annulus::tools {

ProcessConfig with_automatic_layout(const Config& config, const Server& server,
                                    const dataplane::Host& host) {
  ProcessConfig process = config.process;
  if (config.cluster.transport != TransportKind::kDpdk || !process.cores.empty() ||
      host.processes != 1) {
    return process;
  }
  const auto count = [&](NodeKind kind) {
    return static_cast<int>(std::ranges::count(server.nodes, kind, &NodeConfig::kind));
  };
  const int acceptors = count(NodeKind::kAcceptor);
  const int replicas = count(NodeKind::kReplica);
  int spare = static_cast<int>(host.best_cpus);
  if (host.quota > 0) spare = std::min(spare, static_cast<int>(host.quota));
  // One CPU stays with the kernel.
  spare -= 1 + acceptors + 2 * replicas +
           count(NodeKind::kProxy) * static_cast<int>(process.proxy_threads);
  const bool stores = config.cluster.durability == Durability::kDisk;
  for (const std::string_view role : {"transport", "worker", "storage", "worker", "worker"}) {
    const int stages = role == "transport" ? acceptors : replicas;
    if (stages == 0 || stages > spare || (role == "storage" && !stores)) continue;
    spare -= stages;
    if (role == "worker") {
      ++process.automatic_workers;
    } else {
      process.cores.emplace(role, "auto");
    }
  }
  return process;
}

}  // namespace annulus::tools
