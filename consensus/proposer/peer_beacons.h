// Lets some clients of a cluster tell each other whether they are ready to serve. Each sends a
// Beacon to the others in every round, and at once when its state changes. Like OrderWatch it is
// pure, and counts rounds instead of time.
#pragma once

#include <cstdint>
#include <vector>

#include "consensus/effects.h"
#include "consensus/ring.h"

namespace annulus::consensus {

class PeerBeacons {
 public:
  static constexpr Nanos kInterval = 100 * kMillisecond;
  /// A peer that is silent for this many whole rounds is not ready.
  static constexpr std::uint32_t kSilentRoundsMax = 5;

  void add_peer(const Member& member) { peers_.push_back({member}); }
  void set_ready(bool is_ready);
  bool is_ready(NodeId peer) const;
  /// Returns false only if every peer is heard, and says that it is not ready.
  bool may_any_be_ready() const;

  /// Sends as many beacons as `effects` has room for. Returns when to call it again.
  Nanos poll(Nanos now, Effects& effects);
  void on_beacon(NodeId from, const Beacon& beacon);

 private:
  struct Peer {
    Member member;
    std::uint32_t rounds_left = 0;  // It is silent once this is 0.
    bool says_ready = false;
  };

  std::vector<Peer> peers_;
  bool is_ready_ = false;
  Nanos round_at_ = 0;
  std::size_t told_ = 0;  // So many peers have been sent the present beacon.
};

}  // namespace annulus::consensus
