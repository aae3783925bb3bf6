#include "proxy/features/sentinel/peer_beacons.h"

#include <algorithm>
#include <utility>

namespace annulus::proxy {

void PeerBeacons::add_peer(const consensus::Member& member) {
  const auto known =
      std::ranges::find(peers_, member.id, [](const Peer& each) { return each.member.id; });
  (known != peers_.end() ? *known : peers_.emplace_back()).member = member;
}

std::optional<PeerBeacons::IntroducedPeer> PeerBeacons::take_introduced() {
  if (introduced_count_ == 0) return std::nullopt;
  return introduced_[--introduced_count_];
}

void PeerBeacons::on_configuration(const consensus::Configuration& members) {
  if (members.epoch == 0) return;
  members_count_ = members.acceptors.size() + members.learners.size();
  CHECK(members_count_ <= members_.size());
  const auto copied =
      std::ranges::transform(members.acceptors, members_.begin(), &consensus::Member::endpoint);
  std::ranges::transform(members.learners, copied.out, &consensus::LearnerMember::endpoint);
}

bool PeerBeacons::lacks_member(const dataplane::Endpoint& endpoint) const {
  return members_count_ != 0 &&
         std::ranges::count(std::span(members_).first(members_count_), endpoint) == 0;
}

void PeerBeacons::set_own_state(const PeerState& state) {
  if (std::exchange(own_, state) != state) told_ = 0;
}

const PeerState* PeerBeacons::state_of(consensus::NodeId peer) const {
  for (const Peer& each : peers_) {
    if (each.member.id == peer && round_ < each.silent_round) return &each.state;
  }
  return nullptr;
}

Nanos PeerBeacons::poll(Nanos now, consensus::Effects& effects) {
  if (now >= round_at_) {
    round_at_ = now + kInterval;
    ++round_;
    told_ = 0;
    for (Peer& peer : peers_) {
      if (round_ >= peer.silent_round) peer.state = {.is_ready = peer.state.is_ready};
    }
  }
  for (; has_unsent(); ++told_) {
    if (effects.room() < 2) return now;
    const Beacon beacon{own_.epoch, raw(own_.master), own_.is_ready, own_.is_full,
                        own_.hears_master};
    const dataplane::Endpoint& to = peers_[told_].member.endpoint;
    const bool is_silent = round_ >= peers_[told_].silent_round;
    if ((is_silent || round_ % kIntroductionRounds == 0) && introduction_.is_valid()) {
      effects.send_now(to, consensus::MessageType::kBeacon, introduction_).is_datagram = true;
    }
    effects.send_now(to, consensus::MessageType::kBeacon, beacon).is_datagram = true;
  }
  return round_at_;
}

bool PeerBeacons::on_frame(const consensus::Received& in) {
  if (in.type != consensus::MessageType::kBeacon) return false;
  DCHECK(is_valid_beacon(in.frame));
  if (in.frame.message.size() == sizeof(Beacon)) {
    on_beacon(in.sender(), consensus::message<Beacon>(in.frame));
  } else if (in.sender() != consensus::kNoNode && introduced_count_ < introduced_.size()) {
    introduced_[introduced_count_++] = {{in.sender(), in.from},
                                        consensus::message<Introduction>(in.frame)};
    ++received_;
  }
  return true;
}

void PeerBeacons::on_beacon(consensus::NodeId from, const Beacon& beacon) {
  const auto peer =
      std::ranges::find(peers_, from, [](const Peer& each) { return each.member.id; });
  if (peer == peers_.end()) return;
  if (round_ >= peer->silent_round) told_ = 0;  // It is back, and needs to learn the master.
  peer->silent_round = round_ + kSilentRoundsMax + 1;
  ++received_;
  peer->state = {.epoch = beacon.epoch,
                 .master = consensus::NodeId{beacon.master.get()},
                 .is_ready = beacon.is_ready != 0,
                 .is_full = beacon.is_full != 0,
                 .hears_master = beacon.hears_master != 0};
}

}  // namespace annulus::proxy
