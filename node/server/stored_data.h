// What a server finds on its disks before any of its nodes starts: whose data its directories hold,
// and whether data of its cluster lies beside them under other names. It only reads.
#pragma once

#include <string>

#include "consensus/types.h"
#include "dataplane/result.h"
#include "node/assembly/server.h"
#include "node/config.h"

namespace annulus::tools {

/// The founding whose data `node` holds. If it holds none, that of another node of its server
/// counts, so that no data of two foundings gets onto one disk.
consensus::FoundingId founding_on_disk(const ClusterConfig& cluster, const Server& server,
                                       const NodeConfig& node);

/// Returns a directory beside or within those of the server that holds data of this cluster, or "".
/// The unchanged state of a backup of instance `restored` does not count.
std::string find_data_nearby(const ClusterConfig& cluster, const Server& server,
                             consensus::Instance restored);

/// Fails if the disk of an acceptor without a log is that of another server.
Status expect_own_disks(const ClusterConfig& cluster, const Server& server);

}  // namespace annulus::tools
