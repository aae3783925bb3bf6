// Finds out which other proxies this one reaches on the clients' network. A probe begins a TCP
// handshake with a Sentinel port, and resets it a round later without having completed it. Only the
// peer's kernel takes part, so a busy proxy answers too, and it sees no client. No call blocks.
#pragma once

#include <cstdint>
#include <vector>

#include "dataplane/udp/udp_socket.h"
#include "proxy/features/sentinel/client_network.h"
#include "proxy/features/sentinel/peer_beacons.h"
#include "proxy/state/sentinel_options.h"

namespace annulus::proxy {

class PeerProbes {
 public:
  /// `options` and `beacons` outlive it.
  PeerProbes(const SentinelOptions& options, const PeerBeacons& beacons);

  /// `proxy` outlives it, and takes the place of a target with the same id.
  void add_target(const AnnouncedProxy& proxy);
  /// Returns the outcome of the previous call's probes, and probes each peer that says it is ready.
  ProbeCounts next_round();

 private:
  struct Target {
    const AnnouncedProxy* proxy = nullptr;
    dataplane::Descriptor socket{};
    bool was_reached = false;
  };

  const PeerBeacons& beacons_;
  const std::uint32_t own_address_;  // If it is 0, nothing is probed.
  std::vector<Target> targets_;
};

}  // namespace annulus::proxy
