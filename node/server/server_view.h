// Puts together what the nodes of a process know about the cluster, for its status page.
#pragma once

#include <memory>
#include <span>

#include "node/assembly/server.h"
#include "node/server/health/cluster_view.h"
#include "node/server/node_runner.h"

namespace annulus::tools {

/// It lists the present members if the process has an acceptor, and otherwise those of the file.
ClusterView view_from_server(const ClusterConfig& cluster, const Server& server,
                             std::span<const std::unique_ptr<NodeRunner>> runners);

}  // namespace annulus::tools
