#include "consensus/proposer/peer_beacons.h"

#include <algorithm>
#include <utility>

namespace annulus::consensus {

void PeerBeacons::set_ready(bool is_ready) {
  if (std::exchange(is_ready_, is_ready) != is_ready) told_ = 0;
}

bool PeerBeacons::is_ready(NodeId peer) const {
  return std::ranges::any_of(peers_, [peer](const Peer& each) {
    return each.member.id == peer && each.rounds_left != 0 && each.says_ready;
  });
}

bool PeerBeacons::may_any_be_ready() const {
  return std::ranges::any_of(
      peers_, [](const Peer& each) { return each.rounds_left == 0 || each.says_ready; });
}

Nanos PeerBeacons::poll(Nanos now, Effects& effects) {
  if (now >= round_at_) {
    round_at_ = now + kInterval;
    told_ = 0;
    for (Peer& peer : peers_) peer.rounds_left -= std::min(peer.rounds_left, 1U);
  }
  const Beacon beacon{static_cast<std::uint8_t>(is_ready_)};
  for (; told_ < peers_.size(); ++told_) {
    if (effects.room() == 0) return now;
    effects.send_now(peers_[told_].member.endpoint, MessageType::kBeacon, beacon).is_datagram =
        true;
  }
  return round_at_;
}

void PeerBeacons::on_beacon(NodeId from, const Beacon& beacon) {
  for (Peer& peer : peers_) {
    if (peer.member.id != from) continue;
    peer.rounds_left = kSilentRoundsMax + 1;
    peer.says_ready = beacon.is_ready != 0;
  }
}

}  // namespace annulus::consensus
