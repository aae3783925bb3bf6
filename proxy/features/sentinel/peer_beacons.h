// Lets the proxies of a cluster tell each other whether they are ready, and which of them they take
// for the master. Each sends beacons to the others in every round, and at once when its state
// changes. Like OrderWatch it is pure, and counts rounds instead of time.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "consensus/proposer/client_role.h"
#include "proxy/features/sentinel/beacon_messages.h"

namespace annulus::proxy {

/// What a proxy says about itself. Beacon explains the fields.
struct PeerState {
  bool operator==(const PeerState&) const = default;

  std::uint64_t epoch = 0;
  consensus::NodeId master = consensus::kNoNode;
  bool is_ready = false;
  bool is_full = false;
  bool hears_master = false;
};

class PeerBeacons final : public consensus::ClientRole {
 public:
  static constexpr Nanos kInterval = 100 * kMillisecond;
  /// A peer is silent once it has sent nothing for this many whole rounds.
  static constexpr std::uint32_t kSilentRoundsMax = 5;
  /// A peer that is heard may still have outdated ports, so it gets the introduction this often.
  static constexpr std::uint32_t kIntroductionRounds = 30;

  struct IntroducedPeer {
    consensus::Member member;
    Introduction introduction{};
  };

  /// A peer with the same id gets the new endpoint.
  void add_peer(const consensus::Member& member);
  void set_introduction(const Introduction& own) { introduction_ = own; }
  std::optional<IntroducedPeer> take_introduced();
  void on_configuration(const consensus::Configuration& members) override;
  /// Returns false until the cluster has said who its members are.
  bool lacks_member(const dataplane::Endpoint& endpoint) const;
  void set_own_state(const PeerState& state);
  /// Returns null if the peer is silent.
  const PeerState* state_of(consensus::NodeId peer) const;
  std::uint64_t round() const { return round_; }
  /// It rises with each round and each beacon, so nothing has changed while it stays the same.
  std::uint64_t version() const { return round_ + received_; }
  bool has_unsent() const { return told_ < peers_.size(); }

  /// Sends as many beacons as `effects` has room for. Returns when to call it again.
  Nanos poll(Nanos now, consensus::Effects& effects) override;
  bool is_malformed(const consensus::Received& in) const override {
    return in.type == consensus::MessageType::kBeacon && !is_valid_beacon(in.frame);
  }
  bool on_frame(const consensus::Received& in) override;
  void on_beacon(consensus::NodeId from, const Beacon& beacon);

 private:
  struct Peer {
    consensus::Member member;
    PeerState state{};
    std::uint64_t silent_round = 0;  // Its last beacon expires when this round begins.
  };

  std::vector<Peer> peers_;
  PeerState own_;
  Introduction introduction_{};
  std::array<IntroducedPeer, 16> introduced_{};  // One that finds no room is repeated.
  std::size_t introduced_count_ = 0;
  std::array<dataplane::Endpoint, consensus::kAcceptorsMax + consensus::kLearnersMax> members_{};
  std::size_t members_count_ = 0;
  std::uint64_t round_ = 0;
  std::uint64_t received_ = 0;
  Nanos round_at_ = 0;
  std::size_t told_ = 0;  // So many peers have been sent the present state in this round.
};

}  // namespace annulus::proxy
