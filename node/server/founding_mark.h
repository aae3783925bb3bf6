// The file `founded` beside the configuration, which keeps --auto from creating a cluster twice
// when all disks are absent. A server adds the line "ID" once its cluster exists. For a server that
// cannot write there, `annulus prepare` adds "ID ACCEPTOR" before the first start, and leaves a
// permit in the acceptor's directory. Only the disk with that permit may then create the cluster.
#pragma once

#include <string>

#include "dataplane/result.h"
#include "node/config.h"

namespace annulus::tools {

/// The name of the permit. The acceptor erases it when it has made its log.
constexpr const char* kFoundingPermitFile = "may-found";

/// Returns why the acceptor must not create its cluster, or "" if the mark allows it.
std::string founding_mark_objection(const Config& config, const NodeConfig& acceptor);

/// Records that the cluster exists. It only warns if that fails, because the cluster is to run on.
void mark_as_founded(const Config& config, const NodeConfig& acceptor);

/// Does the part of `annulus prepare`, once for each acceptor and cluster. The directory exists.
Status mark_before_start(const Config& config, const NodeConfig& acceptor);

Status erase_founding_permit(const NodeConfig& acceptor);

}  // namespace annulus::tools
