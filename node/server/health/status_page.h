// Serves the status page of a process, and the report behind it, which `annulus top` also shows.
// It keeps the throughput and latency of the last minutes. Only the main thread uses it.
#pragma once

#include <chrono>
#include <deque>
#include <functional>
#include <string>

#include "node/server/health/cluster_view.h"
#include "node/server/health/figures.h"
#include "node/server/status/process_report.h"
#include "node/server/telemetry/telemetry.h"

namespace annulus::tools {

constexpr const char* kStatusReportPath = "/status.json";

class StatusPage {
 public:
  StatusPage(const dataplane::Registry& registry, std::function<ClusterView()> view);
  StatusPage(const StatusPage&) = delete;
  StatusPage& operator=(const StatusPage&) = delete;

  /// `server` must not serve after this has been destroyed.
  void publish_on(TelemetryServer& server) const;
  /// Call it several times a second. It reads the counters once a second.
  void poll();
  /// Returns the ProcessReport as JSON.
  std::string report(bool with_history) const;

 private:
  const dataplane::Registry& registry_;
  const std::function<ClusterView()> view_;
  Figures older_;
  Figures newer_;
  std::chrono::steady_clock::time_point read_at_ = std::chrono::steady_clock::now();
  std::deque<ProcessReport::Point> history_;
  /// For each replica that is loading: how many key classes it lacked when that was first seen.
  std::map<std::string, double> classes_to_load_;
};

}  // namespace annulus::tools
