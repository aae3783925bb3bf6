// The cluster as one process sees it. The owner of a StatusPage provides it.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "node/config.h"
#include "node/server/status/cluster_report.h"

namespace annulus::tools {

enum class Presence : std::uint8_t {
  kUnknown,  // This process would not hear the node even if it ran.
  kUp,
  kDown,
};

struct NodeView {
  std::string name;
  std::string server;
  NodeKind kind = NodeKind::kAcceptor;
  consensus::NodeId id{};
  consensus::PartitionMask partitions = consensus::kAllPartitions;
  Presence presence = Presence::kUnknown;
  bool is_local = false;
  /// Says what keeps a local node from working, as in "recovers its state".
  std::string waits = {};
};

struct ClusterView {
  std::string cluster;  // It tells the clusters of one machine apart.
  std::string process;
  /// The acceptors come first, in the order of their indices.
  std::vector<NodeView> nodes = {};
  std::uint32_t acceptors = 0;
  std::uint32_t acceptors_heard = 0;
  bool is_starting = false;  // No node of the process runs yet.
  bool can_split = false;
  bool has_several_groups = false;
  std::optional<GroupSummary> groups = {};
  std::string transport = {};  // It is empty if the process uses no network.
  std::uint32_t mtu = 0;
};

}  // namespace annulus::tools
