// Decides what keeps a running node from doing its work. The node publishes the answer, and
// verdict.cc and cluster_verdict.cc turn it into a finding. To add a reason, add a row to the table
// in node_waits.cc. Conditions that need an operator, even if the node works, are in node_faults.h.
#pragma once

#include <string>

#include "node/server/status/node_snapshot.h"

namespace annulus::tools {

/// Returns a sentence without its subject, such as "waits for a majority of the acceptors: it hears
/// 1 of 3". Returns "" if the node waits for nothing.
std::string node_waits(const NodeSnapshot& node);

}  // namespace annulus::tools
