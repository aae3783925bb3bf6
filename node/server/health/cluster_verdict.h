// Turns the answers of a cluster's nodes into a report: whether the cluster executes commands, the
// state of each node, and the problems that keep it from being healthy.
#pragma once

#include "node/config.h"
#include "node/server/status/cluster_report.h"
#include "node/server/survey/cluster_answers.h"

namespace annulus::tools {

ClusterReport make_report(const Config& config, const ClusterAnswers& answers);

/// Asks the cluster, with a probe, and returns the report. It leaves out the acceptors and replicas
/// that are neither members nor running, such as those that were removed.
ClusterReport current_report(const Config& config);

/// Says what an acceptor has been asked for, and how to cancel that.
std::string pending_request_text(const Config& config, const std::string& acceptor,
                                 const PendingRequest& request);

/// For scripts: 4 if the cluster executes commands, and 5 if it does not.
int unhealthy_exit_status(const ClusterReport& report);

/// How many members of a report's nodes take part.
std::size_t acceptors_running(const std::vector<NodeReport>& nodes);
std::size_t replicas_running(const std::vector<NodeReport>& nodes);

}  // namespace annulus::tools
