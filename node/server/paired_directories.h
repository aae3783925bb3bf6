// Tells a missing device from a new one where a server keeps its log and its state apart. Each of
// the two directories has a file `pair-NAME` with the same random number. Without this check, the
// data would move below the mount point, and be hidden when the device is back.
#pragma once

#include <optional>
#include <string>

#include "dataplane/result.h"
#include "node/assembly/server.h"
#include "node/config.h"

namespace annulus::tools {

/// The name of each such file begins with this.
constexpr const char* kPairFilePrefix = "pair-";

/// Fails if one directory of a pair is in use and the other is missing or is not its partner.
/// Otherwise it records the pairs. `expects_new_log` allows an acceptor's directory to be missing.
Status pair_directories(const Config& config, const Server& server, bool expects_new_log);

/// The directory in which a server without an acceptor keeps its half of the replica's pair. It is
/// where the replica would be without `state_directory`.
std::optional<NodeConfig> default_place(const ClusterConfig& cluster, const NodeConfig& replica);

/// Makes the next start take the directory of a stopped node as new. Returns the subdirectory into
/// which it has moved the node's files, or "" if there were none.
Result<std::string> reset_directory(const NodeConfig& node);

}  // namespace annulus::tools
