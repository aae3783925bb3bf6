// The copy of a backup that `restore --to` puts beside a configuration file, and how a server with
// --auto begins with it. A replica takes it at once, because it is an earlier state of the cluster
// in any case. An acceptor takes it only as a founder, so one that has lost its votes never does.
#pragma once

#include <string>

#include "node/assembly/server.h"
#include "node/config.h"

namespace annulus::tools {

/// Where the copy belongs. Its name depends on the list of replicas, because that decides which
/// part each one takes. So a copy is ignored once the list has changed.
std::string folder_backup_path(const Config& config);

/// The instance of the copy. It is 0 unless the cluster is a restored one with a readable copy.
consensus::Instance folder_backup_instance(const Config& config);

/// Gives the copy, if there is one, to those of the server's replicas that have no checkpoint.
Status restore_empty_replicas(const Config& config, const Server& server);

/// Writes the log of an acceptor that has turned out to be a founder of a restored cluster.
Status restore_founder(const Config& config, const NodeConfig& acceptor);

}  // namespace annulus::tools
