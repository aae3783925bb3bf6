// `annulus dev`: a cluster on this machine until interrupted, for trying things out: in one
// process, as three servers, or with a process for each node.
#pragma once

#include <functional>

#include "consensus/wire/messages.h"
#include "dataplane/result.h"
#include "dataplane/transport.h"
#include "tools/cli/dev/process_cluster.h"

namespace annulus::tools {

class StopSignals;

/// With two replicas each.
constexpr std::uint32_t kDevPartitionsMax = consensus::kLearnersMax / kDevReplicas;

/// How long a cluster may take until it serves: longer with logs, which are made or executed again.
constexpr int kServedWithinS = 60;
int served_within_s(const ClusterConfig& cluster);

/// Waits until the Redis port answers a read of the cluster. Fails after `within_s`, when a signal
/// comes first, and as soon as `watch`, which is called again and again, fails. `password_file` is
/// the proxy's.
Status wait_until_served(const dataplane::Endpoint& proxy, const StopSignals& signals, int within_s,
                         const std::function<Status()>& watch = {},
                         const std::string& password_file = "");

}  // namespace annulus::tools
