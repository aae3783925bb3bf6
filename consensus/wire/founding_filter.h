// Keeps apart the nodes of different foundings of one cluster (protocol.md T27). Such nodes have
// the same cluster id, ids and addresses, so only the identity in their frames tells them apart.
// An acceptor's or a replica's stage owns it, and its port applies it to every frame.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/ring.h"
#include "consensus/wire/port.h"

namespace annulus::consensus {

/// Says for the operator why a node refuses to take part, and what to do.
constexpr const char* kOtherFounding =
    "its data belongs to another founding of the cluster than the one that a majority of the "
    "acceptors runs. This happens when servers have created a new cluster while their disks were "
    "not mounted. The data is intact. To go back to it, stop all servers and start them with their "
    "original disks. To discard it, move this server's directories away. See \"Another founding\" "
    "in "
    "the manual";

class FoundingFilter {
 public:
  /// Acceptors of another founding greet this node every second while they run.
  static constexpr Nanos kForgetAfter = 2 * kSecond;

  /// `members` outlives it.
  explicit FoundingFilter(const Configuration& members) : members_(members) {}

  FoundingId own() const { return own_; }
  /// Tells it whose data the node holds. An identity is final, and one that conflicts with what is
  /// known is ignored.
  void learn(FoundingId founding);
  /// A replica stores no configuration, so it takes its identity from the first frame that has one.
  void learn_from_frames() { learns_from_frames_ = true; }

  /// Returns false for a frame of another founding, which must be dropped.
  bool admits(const Received& in, Nanos now) {
    const bool is_usual = in.frame.header->sequence == raw(own_) && raw(foreign_) == 0;
    return (is_usual && is_named(own_)) || examine(in, now);
  }
  /// Whether a majority of the acceptors has been heard to run another founding.
  bool is_outvoted() const { return is_outvoted_; }

 private:
  bool examine(const Received& in, Nanos now);
  FoundingId founding_of_sender(const Received& in) const;
  void note_acceptor(const Endpoint& address, bool is_foreign, Nanos now);

  const Configuration& members_;
  FoundingId own_ = kNoFounding;
  bool learns_from_frames_ = false;
  bool is_outvoted_ = false;
  std::uint32_t epoch_ = 0;  // of the configuration whose indices the next two members use
  AcceptorSet foreign_{};
  std::array<Nanos, kAcceptorsMax> heard_at_{};
};

}  // namespace annulus::consensus
