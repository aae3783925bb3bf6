// Knows the state of the proxies with a Sentinel port, and chooses the master. A choice has an
// epoch, travels in the beacons, and replaces any older one. Every ready proxy takes writes, so a
// disagreement costs only reconnections, and a choice needs no vote. It belongs to the first
// thread.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <span>
#include <vector>

#include "proxy/features/sentinel/peer_beacons.h"
#include "proxy/state/health.h"
#include "proxy/state/sentinel_options.h"

namespace annulus::proxy {

class ProxyDirectory {
 public:
  /// After an outage the proxies become ready at slightly different times, so one that is back
  /// gives the master this many rounds to follow.
  static constexpr std::uint32_t kGraceRounds = 3;
  /// Introductions are ignored once so many proxies have been known since the start.
  static constexpr std::size_t kKnownMax = 256;

  struct Entry {
    bool takes_clients() const { return is_up && !state.is_full; }

    AnnouncedProxy proxy;
    PeerState state{};
    /// It says that it is ready, or it is a silent master that another proxy still hears.
    bool is_up = false;
  };
  struct OwnState {
    bool operator==(const OwnState&) const = default;

    Health health = Health::kStarting;
    bool is_connected = false;  // The acceptors have answered just now.
    bool is_full = false;
    bool has_lost_client_network = false;
  };

  /// `beacons` outlives it.
  ProxyDirectory(const SentinelOptions& options, PeerBeacons& beacons);
  ProxyDirectory(const ProxyDirectory&) = delete;
  ProxyDirectory& operator=(const ProxyDirectory&) = delete;

  /// Takes this proxy's state and the latest beacons. Returns false if there was nothing new.
  bool update(const OwnState& own);
  /// Makes the next proxy the master. Returns false if no other one is known to take clients.
  bool fail_over();

  /// Returns the proxy that this Sentinel names, which is up, or null.
  const Entry* master() const;
  /// Returns master(), or else the proxy that is presented as a master that is down.
  const Entry& shown_master() const;
  std::uint64_t epoch() const { return epoch_; }
  bool is_named_by_peer() const;
  /// Returns false only if every other proxy is heard, and says that it is not ready.
  bool may_peer_be_ready() const;
  const Entry& self() const { return *self_; }
  /// They are in the order of their ids. A silent proxy whose server is not a member is left out.
  /// An entry and its `proxy` stay valid for ever, because other threads may refer to them.
  std::span<const std::reference_wrapper<const Entry>> all() const { return listed_; }

 private:
  Entry* find(consensus::NodeId id) const;
  void learn(const AnnouncedProxy& proxy);
  void list_entries();
  void read_beacons();
  bool is_informed() const;
  const Entry* successor_of(const Entry& entry) const;
  void choose(const Entry& master);

  PeerBeacons& beacons_;
  const bool spreads_clients_;
  std::deque<Entry> known_;
  std::vector<std::reference_wrapper<Entry>> entries_;  // The latest for each id, in their order.
  std::vector<std::reference_wrapper<const Entry>> listed_;
  Entry* self_ = nullptr;
  const Entry* chosen_ = nullptr;
  std::uint64_t epoch_ = 0;

  OwnState own_;
  /// It outlasts is_informed() while the proxy stays ready, as it does during an election.
  bool trusts_choice_ = false;
  std::uint64_t beacons_version_ = 0;
  std::uint64_t unready_round_last_ = 0;
  std::uint64_t disconnected_round_last_ = 0;
};

}  // namespace annulus::proxy
