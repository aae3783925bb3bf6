// Asks all nodes of a cluster how they stand: those of this machine over their telemetry sockets,
// and all over the cluster's own network, from a kernel socket or through a local DPDK server.
#pragma once

#include <chrono>
#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "node/config.h"

namespace annulus::tools {

/// One node that the configuration file lists, or that is a member by now.
struct NodeAnswer {
  std::string name;  // "-": the file does not list it
  std::string kind;
  std::string address;
  nlohmann::json told;  // as NodeStatus::text(); null if it did not answer so
  /// It answered something else: "speaks wire version 3, and this release 2".
  std::string refusal;
  /// It is a replica, and has executed a probe (order_probe.h) of this round of questions.
  bool executed_probe = false;
};

struct ClusterAnswers {
  std::vector<NodeAnswer> nodes;  // in the file's order, then the others
  /// As to_json(Configuration): the newest that an acceptor tells; null if none does.
  nlohmann::json members;
  /// What acceptors tell of the members, and nodes of those that cannot work with them, by name:
  /// only on this machine.
  std::map<std::string, nlohmann::json> by_node;
  std::map<std::string, nlohmann::json> refusals;
  /// Whether the questions got onto the cluster's network. If not, a node that did not answer may
  /// well be running.
  bool network_reached = false;
  /// Whether the replicas were asked to execute a probe.
  bool probed = false;
};

/// A probe takes a place in the order, so only commands that need its answer send one.
enum class Probing : std::uint8_t { kOff, kOn };
/// A replica that needs longer than this for a probe is reported as stalled.
constexpr std::chrono::seconds kProbeTimeout{3};

/// Takes little longer than `patience` whoever is silent, or twice that if a DPDK server of this
/// machine is stalled. A probe that is not executed extends that to kProbeTimeout.
ClusterAnswers ask_cluster(const Config& config,
                           std::chrono::milliseconds patience = std::chrono::seconds(1),
                           Probing probing = Probing::kOff);

/// A node reports a member's host by its id if it does not know the name. This puts in the names
/// that this process knows, so that the addresses can be compared with those of the file.
void name_hosts(nlohmann::json& members);

}  // namespace annulus::tools
