// Three server processes on this machine, as `annulus dev --processes` starts them, and a native
// client in this process that reaches them over the cluster's transport. For `annulus demo` and
// `annulus bench`.
#pragma once

#include <sys/types.h>

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "node/assembly/node.h"
#include "statemachine/client.h"
#include "statemachine/partition_map.h"
#include "tools/cli/dev/process_cluster.h"
#include "tools/cli/process/reserved_ports.h"

namespace annulus::tools {

/// A process starts DPDK only once, so it can have only one of these over memif in its lifetime.
/// Call start(), make_client() and run_client() once each, in this order, from the main thread.
class LocalServers {
 public:
  /// The node name under which the client's counters are registered.
  static constexpr const char* kClient = "client";

  /// Returns when the cluster serves. Chooses the ports and the shape of the cluster itself.
  static Result<std::unique_ptr<LocalServers>> start(ProcessClusterOptions options,
                                                     const StopSignals& signals);
  LocalServers(const LocalServers&) = delete;
  LocalServers& operator=(const LocalServers&) = delete;

  /// The client lives as long as this object. `adjust` may change its options.
  Result<statemachine::Client*> make_client(
      statemachine::CompletionSink& sink,
      const std::function<void(statemachine::ClientOptions&)>& adjust = {});
  /// Starts a thread that polls `stage`, which polls the client and outlives that thread.
  Status run_client(dataplane::Stage& stage);
  /// Ends that thread, the client and its transport. client_registry() is void afterwards.
  void stop_client();

  /// Sends SIGKILL, and does not wait for the process to end.
  void kill(const Server& server) const { family_.signal(server.name, SIGKILL); }
  /// Starts a killed server again, and returns when its proxy serves.
  Status restart(const Server& server, const StopSignals& signals);

  /// Whether the replicas have the same state. Fails if they do not reach the same instance.
  Result<bool> replicas_agree() const;

  const ClusterConfig& config() const { return cluster_.config().cluster; }
  const std::string& directory() const { return cluster_.directory(); }
  /// The counters of the client, of its transport and of its thread.
  const dataplane::Registry& client_registry() const { return registry_; }
  /// The servers' processes and, over memif, the hub's.
  std::vector<pid_t> pids() const;
  pid_t pid(const std::string& server) const { return family_.pid(server); }
  /// The proxies' ports on 127.0.0.1.
  std::vector<std::uint16_t> redis_ports() const;

 private:
  LocalServers(ReservedPorts ports, ProcessCluster cluster);

  const ReservedPorts ports_;
  const ProcessCluster cluster_;
  const consensus::Configuration ring_;
  const NodeConfig client_node_;
  ProcessFamily family_;
  dataplane::Registry registry_;
  std::unique_ptr<dataplane::Transport> transport_;
  std::unique_ptr<statemachine::Client> client_;
  std::unique_ptr<Cores> cores_;  // Last, so that the thread ends before what it polls.
};

}  // namespace annulus::tools
