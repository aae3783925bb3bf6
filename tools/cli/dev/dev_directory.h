// What lies in the directory of `annulus dev` when a cluster is started there again: files that may
// have been moved or copied, logs that are full, and addresses that others may have taken since.
#pragma once

#include <string>

#include "node/config.h"

namespace annulus::tools {

/// Of each acceptor of `annulus dev`: a laptop's disk is not to be filled.
constexpr std::uint32_t kDevLogMb = 256;

/// Fails if the directory holds a durable cluster of processes, whose logs are no business of one
/// that runs in a single process.
Status expect_no_processes(const std::string& directory);

/// Whether a durable cluster within one process has `hash_tags`. A new one does, and an existing
/// one keeps what its replicas have recorded.
bool embedded_hash_tags(const std::string& directory);

/// All that `config` places in the directory it was written for lies in `directory` now. Fails if
/// an acceptor's log would remain that of the cluster which this one may be a copy of.
Status move_here(Config& config, const std::string& directory);

/// Sets how large each acceptor's log is to be: `log_mb`, if that is not 0, and at least what it
/// is. One that is nearly full grows by itself, if its disk has room: nothing more can be ordered
/// in a full one, and so nothing be read.
void size_logs(ClusterConfig& cluster, std::uint32_t log_mb);

/// UDP ports of the loopback interface that nobody uses now.
std::vector<std::uint16_t> free_ports(std::size_t count);

/// Other UDP ports for a cluster whose own are taken, such as by the one that it was copied from.
/// Waits a little first, for its own processes may just be ending.
Status renew_ports(ClusterConfig& cluster);

}  // namespace annulus::tools
