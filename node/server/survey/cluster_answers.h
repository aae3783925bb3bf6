// Asks all nodes of a cluster how they stand: those of this machine over their telemetry sockets,
// and all over the cluster's own network, from a kernel socket or through a local DPDK server.
#pragma once

#include <chrono>
#include <map>
#include <string>
#include <vector>

#include "node/config.h"
#include "node/server/status/node_status.h"

namespace annulus::tools {

struct ClusterAnswers {
  std::vector<NodeAnswer> nodes;  // in the file's order, then the others
  /// The newest list that an acceptor tells, if any does.
  std::optional<MemberList> members;
  /// What acceptors tell of the members, and nodes of those that cannot work with them, by name:
  /// only on this machine.
  std::map<std::string, MemberList> local_members;
  std::map<std::string, std::vector<RefusedPeer>> refusals;
  /// Whether the questions got onto the cluster's network. If not, a node that did not answer may
  /// well be running.
  bool network_reached = false;
  /// Whether the replicas were asked to execute a probe.
  bool probed = false;
};

/// Returns false if the nodes' devices only join processes. A kernel socket must then not send to
/// their addresses, which may belong to other hosts on the real network.
bool on_network(const ClusterConfig& cluster);

/// A probe takes a place in the order, so only commands that need its answer send one.
enum class Probing : std::uint8_t { kOff, kOn };
/// A replica that needs longer than this for a probe is reported as stalled.
constexpr std::chrono::seconds kProbeTimeout{3};

/// Takes little longer than `patience` whoever is silent, or twice that if a DPDK server of this
/// machine is stalled. A probe that is not executed extends that to kProbeTimeout.
ClusterAnswers ask_cluster(const Config& config,
                           std::chrono::milliseconds patience = std::chrono::seconds(1),
                           Probing probing = Probing::kOff);

/// Whether the node is an acceptor that runs, and may have votes of this cluster. Any answer shows
/// that, unless it names another cluster or says that the acceptor waits to be admitted.
bool may_vote(const NodeAnswer& node);
/// Fails if such an acceptor refuses this machine, which then cannot tell who else runs.
Status expect_no_refusing_acceptor(const ClusterAnswers& answers);
/// Whether most acceptors may vote, or one of them refuses this machine.
bool may_have_majority(const ClusterAnswers& answers);

/// A node reports a member's host by its id if it does not know the name. This puts in the names
/// that this process knows, so that the addresses can be compared with those of the file.
void name_hosts(MemberList& members);

}  // namespace annulus::tools
