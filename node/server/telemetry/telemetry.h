// The registry as others see it: JSON for `annulus top` and tests, text for Prometheus, served on a
// unix socket per node, and read-only on the metrics port. Runs on the process's main thread, which
// has nothing else to do but wait for signals; no core of the data path takes part.
#pragma once

#include <chrono>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "dataplane/counters.h"
#include "dataplane/result.h"
#include "dataplane/transport.h"
#include "dataplane/udp/udp_socket.h"
#include "node/server/telemetry/http_server.h"
#include "node/server/telemetry/metrics_ports.h"
#include "node/server/telemetry/socket_request.h"

namespace annulus::tools {

/// {"process", "pid", "time_ns", "cycles_per_second",
///  "groups": [{"node", "stage", "values": {name: number}}],
///  "gauges": [{"node", "stage", "name", "value"}],
///  "histograms": [{"node", "name", "count", "max", "p50", "p90", "p99", "p999",
///                  "buckets": [[index, count]...]}]}
/// What belongs to the nodes in `hidden` is left out.
std::string snapshot_json(const dataplane::Registry& registry, const std::string& process,
                          const std::set<std::string>& hidden = {});
/// The value of a counter of one stage of a node. It is 0 if there is no such counter.
std::uint64_t counter_sum(const dataplane::Registry& registry, std::string_view node,
                          std::string_view stage, std::string_view name);

/// The node that an entry of the registry belongs to. A proxy's client may count by partition,
/// under "proxy1.0".
inline std::string node_of_label(const std::string& label) {
  return label.substr(0, label.find('.'));
}

/// A node has this gauge in the stage "cluster" once it has failed. Its process is not ready then.
constexpr const char* kFailedGauge = "failed";

/// The text format 0.0.4, with help and types. metrics.cc lists the metrics.
std::string prometheus_text(const dataplane::Registry& registry);
constexpr const char* kPrometheusContentType = "text/plain; version=0.0.4";

/// Where a process's socket lies: "DIRECTORY/PROCESS.sock". `directory` "" is
/// default_runtime_directory().
std::string telemetry_path(const std::string& directory, const std::string& process);
/// Whether a process listens there.
bool telemetry_served(const std::string& path);
/// What systemd makes for a service, $RUNTIME_DIRECTORY; else for root /run/annulus, if it exists;
/// else $XDG_RUNTIME_DIR/annulus, if that is this user's own; else /tmp/annulus-UID.
std::string default_runtime_directory();

/// Answers `GET /json`, `GET /metrics` and each node's own paths on that node's unix socket, which
/// only the process's user can open. `/json` leaves the other nodes out; `/metrics` has all of
/// them. The metrics port answers only `/json`, `/metrics`, `/ready` and what is published.
class TelemetryServer {
 public:
  /// Answers `GET PATH?QUERY` by what it returns for QUERY, on the thread that serves.
  using Answer = std::function<std::string(const std::string& query)>;
  using Answers = std::map<std::string, Answer>;  // by PATH
  using LaterAnswer = std::function<void(const std::string& query, TelemetryReply reply)>;
  struct Publication {
    std::string content_type;
    Answer answer;
  };
  using Publications = std::map<std::string, Publication>;  // by PATH

  /// A server without unix sockets so far.
  static Result<std::unique_ptr<TelemetryServer>> open(const dataplane::Registry& registry,
                                                       const std::string& process,
                                                       const std::string& directory,
                                                       const MetricsAddress& metrics);
  /// A server with one unix socket, which is named after the process.
  static Result<std::unique_ptr<TelemetryServer>> start(const dataplane::Registry& registry,
                                                        const std::string& process,
                                                        const std::string& directory,
                                                        const MetricsAddress& metrics,
                                                        Answers answers = {});
  TelemetryServer(const TelemetryServer&) = delete;
  TelemetryServer& operator=(const TelemetryServer&) = delete;
  ~TelemetryServer();

  /// Listens at telemetry_path() of the node, and creates the directory if need be. A socket that a
  /// dead process left behind is replaced; one that is served is an error.
  Status add_socket(const std::string& node, Answers answers);
  /// Closes the node's socket, if it has one.
  void remove_socket(const std::string& node);
  /// Serves `path` on all sockets and on the metrics port. That has no password, so `answer` must
  /// change nothing, send nothing and reveal no stored data.
  void publish(const std::string& path, const std::string& content_type, Answer answer) {
    published_[path] = {content_type, std::move(answer)};
  }
  /// Hands requests for `path` over to be answered later.
  void answer_later(const std::string& path, LaterAnswer answer) {
    later_answers_[path] = std::move(answer);
  }

  /// Answers requests until `stop_descriptor` is readable, `timeout_ms` is over (-1: never), or a
  /// request has been handed over to be answered later. True if it was the first.
  bool serve(int stop_descriptor, int timeout_ms);

  /// Where the socket lies that is named after the process.
  std::string path() const { return telemetry_path(directory_, process_); }
  /// Where `GET /metrics` is answered over TCP; port 0: nowhere.
  const dataplane::Endpoint& metrics() const { return metrics_ports_.endpoint(); }

 private:
  struct Socket {
    dataplane::Descriptor listener;
    Answers answers;
    std::list<SocketRequest> requests = {};  // These are incomplete, and the oldest comes first.
  };

  TelemetryServer(const dataplane::Registry& registry, std::string process, std::string directory)
      : registry_(registry), process_(std::move(process)), directory_(std::move(directory)) {}
  /// These two return whether a request was handed over to be answered later.
  bool serve_socket(const std::string& node, Socket& socket, bool can_accept);
  bool answer(const std::string& node, const Answers& answers, SocketRequest& request);

  const dataplane::Registry& registry_;
  const std::string process_;
  const std::string directory_;
  MetricsPorts metrics_ports_;
  std::map<std::string, Socket> sockets_;  // by node
  std::set<std::string> nodes_;            // that have or had a socket
  std::map<std::string, LaterAnswer> later_answers_;
  Publications published_;
  std::unique_ptr<HttpServer> http_;  // null without a metrics port
};

/// Sends `GET what`, and returns the connection for the reply. Its calls block for `patience`.
Result<dataplane::Descriptor> request_telemetry(const std::string& socket_path,
                                                const std::string& what,
                                                std::chrono::milliseconds patience);
/// The JSON snapshot of the process behind a socket, or what else it is asked for.
Result<std::string> fetch_telemetry(const std::string& socket_path,
                                    const std::string& what = "/json",
                                    std::chrono::milliseconds patience = std::chrono::seconds(2));

}  // namespace annulus::tools
