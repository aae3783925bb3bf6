// Somebody on the network of a cluster that has a secret. It overhears every datagram, and makes
// forged, altered, redirected and replayed ones from a sample that includes every message type.
// It also knows what was really sent, and fails the run if a node accepts anything else.
#pragma once

#include <bitset>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <string>
#include <unordered_map>
#include <vector>

#include "dataplane/auth/envelope.h"
#include "dataplane/auth/keyring.h"
#include "node/simulation/world/network.h"

namespace annulus::sim {

class World;

class Intruder {
 public:
  struct Datagram {
    Endpoint from;
    std::vector<std::byte> bytes;
    bool is_forged = false;  // Otherwise it is an exact copy, at its real destination.
  };

  Intruder(World& world, std::uint64_t cluster, Rng rng);

  /// The keys of the cluster. They rotate during a run, at the same time for all.
  const std::shared_ptr<dataplane::auth::SharedKeyring>& keyring() const { return keyring_; }
  std::uint64_t cluster() const { return cluster_; }

  /// A node or client starts at `endpoint`. It is sent all that was recorded for earlier starts.
  /// Returns the number of this start.
  std::uint32_t on_start(const Endpoint& endpoint);
  /// `content` is empty if the datagram carries nothing of the layers above.
  void on_sent(const Endpoint& from, const Endpoint& to, std::span<const std::byte> content,
               std::span<const std::byte> sealed);
  /// A receiver whose clock has jumped overrates its uptime, and may repeat what an earlier start
  /// of it accepted just before.
  void on_accepted(const dataplane::RxFrame& datagram, const Endpoint& at, std::uint32_t start,
                   bool clock_jumped);
  /// Takes the next datagram that is due at `endpoint`, if there is one.
  bool next_for(const Endpoint& endpoint, Datagram& datagram);

  void fail(const std::string& what);
  void count(std::map<std::string, std::uint64_t>& counters) const;

 private:
  struct Target {
    std::multimap<Nanos, Datagram> due;
    std::deque<Datagram> recorded;
    std::uint32_t starts = 0;
  };
  struct Acceptance {
    std::uint32_t times = 0;
    std::uint32_t start = 0;  // Of the receiver, when it last accepted the datagram.
  };

  void attack(const Endpoint& from, const Endpoint& to, std::span<const std::byte> content,
              std::span<const std::byte> sealed);
  std::vector<std::byte> with_wrong_key(std::span<const std::byte> sealed);
  void send(const Endpoint& to, Datagram datagram, Nanos within);
  Endpoint any_but(const Endpoint& endpoint);
  void rotate();

  World& world_;
  const std::uint64_t cluster_;
  Rng rng_;
  std::shared_ptr<dataplane::auth::SharedKeyring> keyring_;
  Nanos rotate_at_ = 0;
  std::map<Endpoint, Target> targets_;
  // Both are by a hash of source, destination and content. A multicast has no destination in sent_.
  std::unordered_map<std::uint64_t, std::uint32_t> sent_;
  std::unordered_map<std::uint64_t, Acceptance> accepted_;
  std::bitset<256> types_attacked_;
  std::uint64_t forged_ = 0;
  std::uint64_t replayed_ = 0;
  std::uint64_t rotations_ = 0;
};

}  // namespace annulus::sim
