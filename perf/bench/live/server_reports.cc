#include "perf/bench/live/server_reports.h"

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <future>
#include <nlohmann/json.hpp>

#include "dataplane/hosts/host_id.h"
#include "dataplane/hosts/resolver.h"
#include "dataplane/hosts/socket_address.h"
#include "node/assembly/server.h"
#include "node/config/exposure.h"
#include "node/server/health/recent_traces.h"
#include "node/server/health/status_page.h"
#include "node/server/process/sockets.h"
#include "node/server/status/status_json.h"
#include "node/server/telemetry/telemetry.h"

namespace annulus::bench {
namespace {

constexpr std::chrono::seconds kReportPatience{2};

/// Returns an empty text if the process does not answer.
std::string fetch_report_text(const ReportSource& source, const std::string& path) {
  if (!source.socket.empty()) {
    const auto text = tools::fetch_telemetry(source.socket, path);
    return text ? *text : "";
  }
  const auto resolved = dataplane::resolve(source.metrics);
  const auto address = dataplane::SocketAddress::of(resolved ? *resolved : source.metrics);
  const dataplane::Descriptor connection = address.open_tcp(0);
  tools::set_timeouts(connection.get(), kReportPatience);
  const std::string request = "GET " + path + " HTTP/1.0\r\n\r\n";
  if (!address.connect(connection.get()) || !tools::send_all(connection.get(), request)) return "";
  const std::string reply = tools::receive_all(connection.get());
  const std::size_t body = reply.find("\r\n\r\n");
  return body == std::string::npos ? "" : reply.substr(body);
}

std::vector<std::string> fetch_report_texts(const std::vector<ReportSource>& sources,
                                            const std::string& path) {
  std::vector<std::future<std::string>> asked;
  asked.reserve(sources.size());
  for (const ReportSource& source : sources) {
    asked.push_back(std::async(fetch_report_text, source, path));
  }
  std::vector<std::string> texts;
  texts.reserve(sources.size());
  for (auto& answer : asked) texts.push_back(answer.get());
  return texts;
}

std::vector<std::optional<ServerReport>> ask_sources(const std::vector<ReportSource>& sources) {
  std::vector<std::optional<ServerReport>> reports;
  for (const std::string& text : fetch_report_texts(sources, tools::kStatusReportPath)) {
    reports.push_back(parse_server_report(text));
  }
  return reports;
}

std::vector<ReportSource> sockets_in(const std::string& directory) {
  std::vector<ReportSource> sockets;
  std::error_code failure;
  for (const auto& entry : std::filesystem::directory_iterator(directory, failure)) {
    if (entry.is_socket(failure) && entry.path().extension() == ".sock") {
      sockets.push_back({entry.path()});
    }
  }
  std::ranges::sort(sockets, {}, &ReportSource::socket);
  return sockets;
}

/// Returns the name that the cluster has in its reports, or an empty text if it is not known.
std::string wanted_cluster(const ReportSearch& search, const std::vector<ReportSource>& sockets) {
  if (search.config != nullptr) {
    char id[17];
    std::snprintf(id, sizeof id, "%016llx",
                  static_cast<unsigned long long>(search.config->cluster.id));
    return id;
  }
  for (const ReportSource& source : sockets) {
    const auto snapshot = tools::fetch_telemetry(source.socket);
    const auto json = nlohmann::json::parse(snapshot ? *snapshot : "", nullptr, false);
    if (!json.contains("pid") || json["pid"] != search.local_process) continue;
    if (const auto report = ask_sources({source}).front()) return report->cluster;
  }
  return "";
}

}  // namespace

std::optional<ServerReport> parse_server_report(const std::string& json) {
  const auto parsed = tools::read_status<tools::ProcessReport>(json);
  if (!parsed || parsed->process.empty()) return std::nullopt;
  ServerReport report{.cluster = parsed->cluster,
                      .process = parsed->process,
                      .release = parsed->release,
                      .stages = parsed->stages,
                      .network = parsed->network};
  for (const tools::StageLoad& stage : parsed->stages) {
    if (stage.busy <= report.busy) continue;
    report.busy = stage.busy;
    report.busiest_stage = stage.node + "." + stage.stage;
  }
  for (const tools::Finding& finding : parsed->findings) {
    if (finding.level != tools::Finding::Level::kNote) report.findings.push_back(finding);
  }
  return report;
}

std::vector<ServerReport> fetch_reports(const std::vector<ReportSource>& sources) {
  std::vector<ServerReport> reports;
  for (auto& report : ask_sources(sources)) {
    if (report) reports.push_back(std::move(*report));
  }
  return reports;
}

std::vector<tools::TraceReport> fetch_traces(const std::vector<ReportSource>& sources,
                                             int seconds) {
  const std::string path = tools::kTraceReportPath + ("?" + std::to_string(seconds));
  std::vector<tools::TraceReport> reports;
  for (const std::string& text : fetch_report_texts(sources, path)) {
    if (auto report = tools::read_status<tools::TraceReport>(text))
      reports.push_back(*std::move(report));
  }
  return reports;
}

std::vector<dataplane::Endpoint> metrics_ports_of(const tools::Config& config) {
  const dataplane::Endpoint& configured = config.process.metrics;
  if (configured.port == 0) return {};
  const std::vector<tools::Server> servers = tools::servers_of(config.cluster);
  std::vector<dataplane::Endpoint> ports;
  for (auto server = servers.begin(); server != servers.end(); ++server) {
    const tools::NodeConfig& first = server->nodes.front();
    std::uint32_t host = first.address.address;
    if (config.cluster.transport == tools::TransportKind::kDpdk) {
      // The kernel does not have the address of a DPDK port, but it has that of the Redis port.
      const tools::NodeConfig& proxy = server->nodes.back();
      const auto announced = dataplane::parse_host(proxy.sentinel.announce_host);
      host = dataplane::is_wildcard(proxy.listen.address) && announced ? *announced
                                                                       : proxy.listen.address;
    }
    const std::uint32_t bound = tools::metrics_endpoint(config, server->nodes).address;
    const bool is_shared_file = dataplane::is_wildcard(configured.address);
    if (!dataplane::is_wildcard(bound) && (is_shared_file || dataplane::is_loopback(host))) {
      host = bound;
    }
    // The processes of one machine have consecutive ports.
    const auto earlier = std::count_if(servers.begin(), server, [&](const tools::Server& other) {
      return tools::on_same_machine(other.nodes.front(), first);
    });
    if (dataplane::is_wildcard(host)) continue;
    ports.push_back({host, static_cast<std::uint16_t>(configured.port + earlier)});
  }
  return ports;
}

FoundServers find_servers(const ReportSearch& search) {
  const bool may_be_local = search.config != nullptr || search.local_process != 0;
  std::vector<ReportSource> sources;
  if (may_be_local) sources = sockets_in(search.directory);
  const std::string cluster = wanted_cluster(search, sources);
  if (cluster.empty()) sources.clear();
  const bool has_named_ports = !search.metrics.empty() || search.config == nullptr;
  for (const auto& port : has_named_ports ? search.metrics : metrics_ports_of(*search.config)) {
    sources.push_back({.metrics = port});
  }
  FoundServers found;
  const auto is_found = [&](const std::string& name) {
    return std::ranges::count(found.names, name) != 0;
  };
  const auto reports = ask_sources(sources);
  for (std::size_t i = 0; i < sources.size(); ++i) {
    const bool is_socket = !sources[i].socket.empty();
    const std::optional<ServerReport>& report = reports[i];
    if (!report || (!cluster.empty() && report->cluster != cluster)) {
      if (!is_socket && has_named_ports) found.silent.push_back(to_string(sources[i].metrics));
    } else if (!is_found(report->process)) {
      found.sources.push_back(sources[i]);
      found.names.push_back(report->process);
      if (is_socket) found.local.push_back(report->process);
    }
  }
  if (has_named_ports) return found;
  for (const tools::Server& server : tools::servers_of(search.config->cluster)) {
    if (!is_found(server.name)) found.silent.push_back(server.name);
  }
  return found;
}

}  // namespace annulus::bench
