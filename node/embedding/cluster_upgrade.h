// Implements Cluster::upgrade() for the nodes of an in-process cluster. Used by cluster.cc.
#pragma once

#include <memory>
#include <span>

#include "node/assembly/node.h"

namespace annulus::tools {

/// Returns once an acceptor acts under `wanted`, so that later commands are executed under it.
Status upgrade_nodes(std::span<const std::unique_ptr<Node>> nodes,
                     const consensus::Versions& wanted, dataplane::Clock& clock, Nanos patience);

}  // namespace annulus::tools
