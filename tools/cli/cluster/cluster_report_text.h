// Prints a report (cluster_report.h) for people.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>

namespace annulus::tools {

/// One line that begins with "serves:", "does not serve:" or "unknown:".
std::string report_summary(const nlohmann::json& report);

void print_report(const nlohmann::json& report);
/// Prints a report's "partitions": which replicas hold which.
void print_groups(const nlohmann::json& groups);
/// Prints which servers must not stop although the cluster is healthy.
void print_stop_risks(const nlohmann::json& report);

}  // namespace annulus::tools
