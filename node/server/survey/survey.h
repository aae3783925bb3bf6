// Asks nodes over the cluster's own network how they stand and who the members are. ask_cluster()
// uses it over a kernel socket, or over the tunnel of a DPDK server (frame_tunnel.h).
#pragma once

#include <chrono>
#include <memory>
#include <optional>
#include <vector>

#include "consensus/wire/version_handshake.h"
#include "dataplane/clock.h"
#include "dataplane/random_epoch.h"
#include "node/server/survey/cluster_answers.h"

namespace annulus::tools {

/// The probes (order_probe.h) of one survey. A reply to any of them counts.
struct SurveyProbe {
  std::uint64_t epoch = dataplane::random_epoch();
  std::uint64_t sent = 0;
  std::chrono::steady_clock::time_point deadline = std::chrono::steady_clock::now() + kProbeTimeout;
  std::chrono::steady_clock::time_point send_at = {};
};

/// One round of questions and the answers so far.
struct Survey {
  using Clock = std::chrono::steady_clock;

  /// Whom to ask. Members that are not listed are added as they become known.
  std::vector<NodeAnswer> nodes;
  Clock::time_point deadline;
  /// The newest configuration that an acceptor has told.
  std::optional<consensus::Configuration> members = {};
  Clock::time_point ask_again_at = {};
  std::optional<SurveyProbe> probe = {};

  /// Whether everybody has answered, or the time is up.
  bool finished() const;
};

/// Carries out a survey. One thread.
class Surveyor {
 public:
  /// `links` repairs lost frames, as acceptors expect.
  Surveyor(const ClusterConfig& cluster, std::unique_ptr<dataplane::Transport> links);

  /// Gives what has arrived to the survey, and asks those who have not answered. Never waits.
  void poll(Survey& survey);
  int wait_descriptor() const { return links_->wait_descriptor(); }

 private:
  void receive(Survey& survey);
  void ask(const NodeAnswer& node);
  void send_probe(SurveyProbe& probe, const std::vector<NodeAnswer>& nodes);

  const consensus::Configuration initial_members_;
  const std::uint64_t cluster_;
  const NodeKind orders_;  // the kind of node that takes commands
  dataplane::BufferPool probe_buffers_;
  std::unique_ptr<dataplane::Transport> links_;  // It may hold probe buffers until it ends.
  consensus::VersionHandshake handshake_;
  consensus::Port port_;
  consensus::Effects effects_;
  dataplane::TscClock clock_;
};

/// Replaces a host id in the text of an endpoint by its name, if that is known by now.
std::string with_host_name(const std::string& address);

}  // namespace annulus::tools
