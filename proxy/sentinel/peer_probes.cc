#include "proxy/sentinel/peer_probes.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

namespace annulus::proxy {
namespace {

// A server that has crashed must fall silent before the probes to it can change the verdict.
static_assert(ClientNetwork::kRounds > consensus::PeerBeacons::kSilentRoundsMax + 1);

/// Returns no socket if the process is out of descriptors, which says nothing about the network.
/// Any other failure, such as a missing address or route, leaves the socket unconnected.
dataplane::Descriptor start_probe(std::uint32_t own_address, const AnnouncedProxy& peer) {
  dataplane::Descriptor probe(socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  if (probe.get() < 0) return probe;
  const int on = 1;
  const linger reset_on_close{.l_onoff = 1, .l_linger = 0};
  // On a connecting socket, this holds back the handshake's last ACK for 200 ms, or two rounds.
  setsockopt(probe.get(), IPPROTO_TCP, TCP_DEFER_ACCEPT, &on, sizeof(on));
  setsockopt(probe.get(), SOL_SOCKET, SO_LINGER, &reset_on_close, sizeof(reset_on_close));
  setsockopt(probe.get(), IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof(on));
  // The answer must come to the address that clients use, even if there is another route.
  const sockaddr_in from{.sin_family = AF_INET, .sin_addr = {htonl(own_address)}};
  const sockaddr_in to{.sin_family = AF_INET,
                       .sin_port = htons(peer.sentinel_port),
                       .sin_addr = {htonl(peer.probe_address)}};
  if (bind(probe.get(), reinterpret_cast<const sockaddr*>(&from), sizeof(from)) == 0) {
    (void)connect(probe.get(), reinterpret_cast<const sockaddr*>(&to), sizeof(to));
  }
  return probe;
}

bool is_answered(const dataplane::Descriptor& probe) {
  sockaddr_in peer{};
  socklen_t length = sizeof(peer);
  return getpeername(probe.get(), reinterpret_cast<sockaddr*>(&peer), &length) == 0;
}

}  // namespace

/// A spread client that cannot reach a proxy does not reach the Sentinel that names it either.
PeerProbes::PeerProbes(const SentinelOptions& options, const consensus::PeerBeacons& beacons)
    : beacons_(beacons), own_address_(options.spreads_clients ? 0 : options.self.probe_address) {
  for (const AnnouncedProxy& other : options.others) add_target(other);
}

void PeerProbes::add_target(const AnnouncedProxy& proxy) {
  const auto known = std::ranges::find(targets_, proxy.member.id,
                                       [](const Target& each) { return each.proxy->member.id; });
  if (known != targets_.end() && *known->proxy == proxy) return;
  if (known != targets_.end()) targets_.erase(known);
  const std::uint32_t address = proxy.probe_address;
  if (own_address_ != 0 && address != 0 && address != own_address_) targets_.push_back({&proxy});
}

ProbeCounts PeerProbes::next_round() {
  ProbeCounts counts;
  for (Target& target : targets_) {
    if (target.socket.get() >= 0) {
      if (is_answered(target.socket)) {
        target.was_reached = true;
        ++counts.reached;
      } else if (target.was_reached) {
        ++counts.lost;
      }
      target.socket = {};
    }
    const consensus::PeerState* const state = beacons_.state_of(target.proxy->member.id);
    if (state == nullptr || !state->is_ready) continue;
    target.socket = start_probe(own_address_, *target.proxy);
  }
  return counts;
}

}  // namespace annulus::proxy
