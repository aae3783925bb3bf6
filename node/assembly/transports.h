// Opens the transports that a configuration names for the nodes of a process. Nothing else opens a
// socket or a DPDK port to its nodes, so that every packet is protected by the cluster's secret.
#pragma once

#include <memory>
#include <span>
#include <vector>

#include "dataplane/core_map.h"
#include "dataplane/dpdk/dpdk.h"
#include "dataplane/result.h"
#include "dataplane/stage.h"
#include "dataplane/transport.h"
#include "node/assembly/server.h"
#include "node/config.h"

namespace annulus::tools {

using Transports = std::vector<std::unique_ptr<dataplane::Transport>>;

/// The stages that [cores] asks for between the nodes of a server and their device.
struct TransportStages {
  struct Entry {
    std::string node;
    std::shared_ptr<dataplane::Stage> stage;
  };
  const ProcessConfig& process;
  /// open_transports() adds to these, and the caller has to poll them.
  std::vector<Entry> opened = {};
  /// One thread will poll all stages of the server.
  bool has_one_thread = false;
};

/// One transport for each node of the server, followed by one for each of `tools`, which are
/// endpoints with the server's IP address that exchange a few frames only. The nodes' transports
/// have links; a tool makes its own while it needs them. With `udp` each has a socket; with `dpdk`
/// they share one port. Acceptors and replicas join the multicast group. `local` is for embedded
/// clusters, whose switch makes the transports (cluster.h).
Result<Transports> open_transports(const ClusterConfig& cluster, const Server& server,
                                   std::span<const dataplane::Endpoint> tools = {},
                                   TransportStages* stages = nullptr);

/// The transport of a node or client that is alone in its process, or over `udp`.
Result<std::unique_ptr<dataplane::Transport>> open_transport(const ClusterConfig& cluster,
                                                             const NodeConfig& node);

/// A kernel socket at `local` for a tool, whichever transport the cluster has. It has no links.
Result<std::unique_ptr<dataplane::Transport>> open_tool_socket(const ClusterConfig& cluster,
                                                               const dataplane::Endpoint& local,
                                                               std::uint32_t frames);

/// A bare socket or the server's DPDK port, for probes of the network between machines. It has no
/// secret, so it cannot talk to nodes, and it never fragments.
Result<std::unique_ptr<dataplane::Transport>> open_trial_transport(const ClusterConfig& cluster,
                                                                   const Server& server,
                                                                   const dataplane::Endpoint& local,
                                                                   std::uint32_t mtu);

/// Frames that a node's window, log and assembly may hold at once.
std::uint32_t frames_held(const ClusterConfig& cluster, const NodeConfig& node);
/// Frames that a tool's endpoint may hold at once.
constexpr std::uint32_t kToolFrames = 256;
/// A server on DPDK has this many endpoints for tools: one for backups, and one for questions.
constexpr std::uint32_t kServerToolEndpoints = 2;
/// Returns those endpoints, in that order. They have the highest UDP ports that are free at the
/// server's address.
std::vector<dataplane::Endpoint> tool_endpoints(const ClusterConfig& cluster, const Server& server);

/// The node's DPDK options, with the default in place of each that the file leaves out.
DpdkOptions effective_dpdk_options(const NodeConfig& node);
/// The DPDK port that these nodes share with that many endpoints of tools.
dataplane::DpdkConfig port_config(const ClusterConfig& cluster, const ProcessConfig& process,
                                  const std::vector<NodeConfig>& nodes, std::uint32_t tools);

/// The directory of the card below the node's DPDK port, or "". A bond counts as its first member.
std::string sysfs_directory_of(const NodeConfig& node);
/// This machine as the server's process finds it: shared with the processes that have its IPv4
/// address, or, on memif devices, with all that have such a device.
dataplane::Host host_of(const ClusterConfig& cluster, const Server& server);
/// This machine as a process finds it that runs only `node`.
dataplane::Host host_of(const ClusterConfig& cluster, const NodeConfig& node);

}  // namespace annulus::tools
