// Asks the processes of a running cluster what limits them. Each judges by its own counters, as for
// `annulus top`, and answers on a telemetry socket or on its metrics port.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "node/config.h"
#include "node/server/status/process_report.h"
#include "node/server/status/trace_report.h"

namespace annulus::bench {

/// What one process says about its last one to two seconds.
struct ServerReport {
  std::string cluster;
  std::string process;
  std::string busiest_stage = {};  // such as "replica1.worker"
  double busy = 0;                 // of that stage
  /// Its limits, problems and outages, with the worst first.
  std::vector<tools::Finding> findings = {};
  std::string release = {};
  std::vector<tools::StageLoad> stages = {};
  std::optional<tools::NetworkLoad> network = {};
};
/// Returns nothing unless the text is a StatusPage::report().
std::optional<ServerReport> parse_server_report(const std::string& json);

/// Where one process is asked.
struct ReportSource {
  std::string socket = {};  // If this is empty, it is asked at `metrics`.
  dataplane::Endpoint metrics = {};
};
/// These two ask all at once, and leave out those that do not answer within two seconds.
std::vector<ServerReport> fetch_reports(const std::vector<ReportSource>& sources);
std::vector<tools::TraceReport> fetch_traces(const std::vector<ReportSource>& sources, int seconds);

/// Returns the metrics port of each process in the file that has one at a known host.
std::vector<dataplane::Endpoint> metrics_ports_of(const tools::Config& config);

struct ReportSearch {
  const tools::Config* config = nullptr;
  std::string directory = {};      // of telemetry sockets
  std::int64_t local_process = 0;  // Without a configuration, this process identifies the cluster.
  std::vector<dataplane::Endpoint> metrics = {};  // If it is empty, the configuration names them.
};
struct FoundServers {
  std::vector<ReportSource> sources;
  std::vector<std::string> names;   // for each source
  std::vector<std::string> silent;  // processes of the file and named ports that gave no report
  std::vector<std::string> local;   // those of `names` that run on this machine
};
/// Finds one source for each process of the cluster that answers, and prefers its socket.
FoundServers find_servers(const ReportSearch& search);

}  // namespace annulus::bench
