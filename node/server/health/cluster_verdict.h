// Turns the answers of a cluster's nodes into a report: whether the cluster executes commands, the
// state of each node, and the problems that keep it from being healthy.
#pragma once

#include <nlohmann/json_fwd.hpp>

#include "node/config.h"
#include "node/server/survey/cluster_answers.h"

namespace annulus::tools {

/// {"serves", "healthy", "majority", "logs_full", "network_reached", "slow_command": booleans,
///  "coordinator": name or null, "decided",
///  "nodes": [{"name", "kind", "address", "id", "member", "standing", "lag", "silent_seconds",
///             "executed_probe", "problems": [sentence...], "told": NodeStatus::text()}],
///  "waits": [sentence...], "warnings": [sentence...], "stop_risks": [sentence...],
///  "members": as to_json(Configuration), "by_node": {name: MembersAnswer}, "refusals": {name:
///  Peers}, and the keys of summarize_groups()}
/// "waits" has the problems of all nodes, and those of the cluster as a whole. Only answers with a
/// probe can show that the cluster serves. "stop_risks" names the servers that must not stop.
nlohmann::json make_report(const Config& config, const ClusterAnswers& answers);

/// Asks the cluster, with a probe, and returns the report. It leaves out the acceptors and replicas
/// that are neither members nor running, such as those that were removed.
nlohmann::json current_report(const Config& config);

/// For scripts: 4 if the cluster executes commands, and 5 if it does not.
int unhealthy_exit_status(const nlohmann::json& report);

/// Whether one of a report's "nodes" says that its disk completes nothing.
bool has_hung_disk(const nlohmann::json& node);

/// How many members of a report's "nodes" take part.
std::size_t acceptors_running(const nlohmann::json& nodes);
std::size_t replicas_running(const nlohmann::json& nodes);

}  // namespace annulus::tools
