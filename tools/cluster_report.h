// What the answers of a cluster's nodes come to: whether it serves, how each member stands, and
// what is waited for; as JSON, and as text for `annulus cluster status`.
#pragma once

#include <nlohmann/json_fwd.hpp>

#include "node/config.h"
#include "tools/cluster_answers.h"

namespace annulus::tools {

/// {"serves", "healthy", "majority", "network_reached": booleans,
///  "coordinator": name or null, "decided",
///  "nodes": [{"name", "kind", "address", "id", "member", "standing", "lag", "silent_seconds",
///             "told": NodeStatus::text()}],
///  "waits": [sentence...], "members": as to_json(Configuration),
///  "by_node": {name: MembersAnswer}, "refusals": {name: Peers}}
nlohmann::json make_report(const Config& config, const ClusterAnswers& answers);

void print_report(const nlohmann::json& report);
/// Its "partitions": who holds which.
void print_groups(const nlohmann::json& groups);

}  // namespace annulus::tools
