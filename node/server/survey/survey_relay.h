// Where a server's only cluster port belongs to DPDK, other programs on it cannot reach the
// cluster. They send `GET /cluster` to the telemetry socket of one of its nodes, and the server
// asks for them from a spare UDP port. This file has both sides of that request.
#pragma once

#include <list>

#include "node/assembly/server.h"
#include "node/server/survey/survey.h"
#include "node/server/telemetry/telemetry.h"

namespace annulus::tools {

constexpr const char* kSurveyPath = "/cluster";

/// Where the server asks from: its IP address, and the highest UDP port that no node there has, up
/// to `port_max`.
dataplane::Endpoint relay_endpoint(const ClusterConfig& cluster, const Server& server,
                                   std::uint16_t port_max = 65'535);

/// The server's side. One thread.
class SurveyRelay {
 public:
  /// `cluster` outlives the relay.
  SurveyRelay(const ClusterConfig& cluster, std::unique_ptr<dataplane::Transport> device)
      : cluster_(cluster), device_(std::move(device)) {}

  /// Begins the survey that `query` describes, as "ms=1000&probe=1&acceptor=10.0.0.1:4000&...". The
  /// reply is a SurveyReply.
  void ask(const std::string& query, TelemetryReply reply);
  /// Advances the surveys and replies to those that have finished. Call it every millisecond or so
  /// while busy().
  void poll();
  bool busy() const { return !requests_.empty(); }

 private:
  struct Request {
    Survey survey;
    TelemetryReply reply;
  };

  const ClusterConfig& cluster_;
  std::unique_ptr<dataplane::Transport> device_;
  // Exists only while busy(): nobody would keep its links alive in between.
  std::optional<Surveyor> surveyor_;
  std::list<Request> requests_;
};

/// The asking side: has the server behind `socket_path` ask `answers.nodes`, and adds what they
/// told to `answers`.
Status survey_through(const std::string& socket_path, std::chrono::milliseconds patience,
                      ClusterAnswers& answers);

}  // namespace annulus::tools
