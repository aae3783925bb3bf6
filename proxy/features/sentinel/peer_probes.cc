#include "proxy/features/sentinel/peer_probes.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#include "dataplane/hosts/host_id.h"
#include "dataplane/hosts/host_table.h"
#include "dataplane/hosts/socket_address.h"

namespace annulus::proxy {
namespace {

// A server that has crashed must fall silent before the probes to it can change the verdict.
static_assert(ClientNetwork::kRounds > PeerBeacons::kSilentRoundsMax + 1);

/// Many distributions map a machine's own name to 127.0.1.1, from which no peer can be reached.
bool stands_for_loopback(std::uint32_t address) {
  const dataplane::NamedHost* const host = dataplane::HostTable::instance().find(address);
  return host != nullptr && dataplane::is_loopback(host->address);
}

/// Returns no socket if the process is out of descriptors or a name is unresolved, which says
/// nothing about the network. Any other failure, such as a missing address or route, leaves the
/// socket unconnected.
dataplane::Descriptor start_probe(std::uint32_t own_address, const AnnouncedProxy& peer) {
  const auto from = dataplane::SocketAddress::of({own_address, 0});
  const auto to = dataplane::SocketAddress::of({peer.probe_address, peer.sentinel_port});
  if (from.empty() || to.empty()) return {};
  dataplane::Descriptor probe = from.open_tcp(SOCK_NONBLOCK);
  if (probe.get() < 0) return probe;
  const int on = 1;
  const linger reset_on_close{.l_onoff = 1, .l_linger = 0};
  // On a connecting socket, this holds back the handshake's last ACK for 200 ms, or two rounds.
  setsockopt(probe.get(), IPPROTO_TCP, TCP_DEFER_ACCEPT, &on, sizeof(on));
  setsockopt(probe.get(), SOL_SOCKET, SO_LINGER, &reset_on_close, sizeof(reset_on_close));
  setsockopt(probe.get(), IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof(on));
  // The answer must come to the address that clients use, even if there is another route.
  if (stands_for_loopback(own_address) || from.bind(probe.get())) to.connect(probe.get());
  return probe;
}

bool is_answered(const dataplane::Descriptor& probe) {
  return !dataplane::SocketAddress::peer_of(probe.get()).empty();
}

}  // namespace

/// A spread client that cannot reach a proxy does not reach the Sentinel that names it either.
PeerProbes::PeerProbes(const SentinelOptions& options, const PeerBeacons& beacons)
    : beacons_(beacons), own_address_(options.spreads_clients ? 0 : options.self.probe_address) {
  for (const AnnouncedProxy& other : options.others) add_target(other);
}

void PeerProbes::add_target(const AnnouncedProxy& proxy) {
  const auto known = std::ranges::find(targets_, proxy.member.id,
                                       [](const Target& each) { return each.proxy->member.id; });
  if (known != targets_.end() && *known->proxy == proxy) return;
  if (known != targets_.end()) targets_.erase(known);
  const std::uint32_t address = proxy.probe_address;
  if (own_address_ == 0 || address == 0 || address == own_address_) return;
  // The name of a proxy that has joined later is not in this process's file.
  if (dataplane::is_host_id(address)) (void)dataplane::parse_host(proxy.host);
  targets_.push_back({&proxy});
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
    const PeerState* const state = beacons_.state_of(target.proxy->member.id);
    if (state == nullptr || !state->is_ready) continue;
    target.socket = start_probe(own_address_, *target.proxy);
  }
  return counts;
}

}  // namespace annulus::proxy
