// Asks nodes over the cluster's own network how they stand and who the members are. Used by
// `annulus cluster` over a kernel socket, and by a server over its DPDK port (survey_relay.h).
#pragma once

#include <chrono>
#include <optional>
#include <span>
#include <vector>

#include "consensus/greeter.h"
#include "dataplane/link/link_transport.h"
#include "tools/cluster_answers.h"

namespace annulus::tools {

/// One round of questions and the answers so far.
struct Survey {
  using Clock = std::chrono::steady_clock;

  /// Whom to ask. Members that are not listed are added as they become known.
  std::vector<NodeAnswer> nodes;
  Clock::time_point deadline;
  /// The newest configuration that an acceptor has told.
  std::optional<consensus::Configuration> members = {};
  Clock::time_point ask_again_at = {};

  /// Whether everybody has answered, or the time is up.
  bool finished() const;
};

/// Carries out any number of surveys over one transport. One thread.
class Surveyor {
 public:
  /// `device` carries single packets, and outlives the surveyor.
  Surveyor(const ClusterConfig& cluster, dataplane::Transport& device);

  /// Gives what has arrived to all of the surveys, and asks those who have not answered. Without
  /// surveys it discards what has arrived. Never waits.
  void poll(std::span<Survey* const> surveys);
  int wait_descriptor() const { return links_.wait_descriptor(); }

 private:
  void receive(std::span<Survey* const> surveys);
  void ask(const NodeAnswer& node);

  const consensus::Configuration founders_;
  const std::uint64_t cluster_;
  dataplane::LinkTransport links_;  // acceptors send their configuration over a link
  consensus::Greeter greeter_;
  consensus::Port port_;
  consensus::Effects effects_;
  dataplane::TscClock clock_;
};

}  // namespace annulus::tools
