// Finds the servers that a cluster cannot do without, for `cluster status` and `cluster wait`.
#pragma once

#include <string>
#include <vector>

#include "node/config.h"
#include "node/server/status/cluster_report.h"

namespace annulus::tools {

struct StopRisk {
  enum class Cause : std::uint8_t {
    kTooFewAcceptors,   // The others are no majority, even if all of them work.
    kOnlyReplica,       // No other server has a replica of some partitions.
    kUnhealthyMembers,  // Enough members would remain, but some of them have problems.
  };
  Cause cause;
  std::string sentence;
};

/// A member outside any [[servers]] table counts as a server of its own, and so do the members that
/// share an IP address other than loopback.
std::vector<StopRisk> stop_risks(const ClusterConfig& cluster,
                                 const std::vector<NodeReport>& nodes);

}  // namespace annulus::tools
