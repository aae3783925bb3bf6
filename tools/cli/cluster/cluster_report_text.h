// Prints a report (cluster_report.h) for people.
#pragma once

#include <string>

#include "node/server/status/cluster_report.h"

namespace annulus::tools {

/// One line that begins with "serves:", "does not serve:" or "unknown:".
std::string report_summary(const ClusterReport& report);

void print_report(const ClusterReport& report);
/// Prints which replicas hold which partitions.
void print_groups(const ClusterReport& report);
/// Prints which servers must not stop although the cluster is healthy.
void print_stop_risks(const ClusterReport& report);
/// Prints how far each standby is behind, and whether the site could take over.
void print_second_site(const SecondSite& site);

}  // namespace annulus::tools
