// Passes the coordinator's proposals and decisions from replica to replica, so that further groups
// cost the coordinator no further copies where there is no multicast. The replicas on hosts without
// an acceptor form a tree below those on the other acceptors' hosts. Each one asks its parent for
// the frames, and is muted only while they come. See docs/internals/dissemination.md.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <vector>

#include "consensus/wire/feed_watch.h"

namespace annulus::consensus {

/// Returns the index of the replica that passes frames on to `learner`, if there is to be one.
std::optional<std::uint32_t> forwarding_parent(const Configuration& configuration,
                                               NodeId coordinator, std::uint32_t learner);

/// The core of the replica's network stage owns it.
class Forwarder {
 public:
  /// `port` outlives it.
  Forwarder(Port& port, std::uint32_t self) : port_(port), self_(self) {}

  /// Takes a proposal or a decision from the network. If a replica has passed it on, `in.from`
  /// becomes the coordinator's address. Returns false if that address is not known.
  bool accept(Received& in, Nanos now);
  /// Sends a proposal or a decision to the replicas that have asked for it.
  void pass_on(const Received& in, Nanos now) {
    if (now < any_wanted_until_) [[unlikely]] {
      send_to_children(in, now);
    }
  }
  /// A LearnerStatus that reaches a replica is a child's request.
  void on_request(const Received& in, Nanos now);
  void on_configuration();

  /// Call it once all that has arrived is read. `coordinator` is kNoNode if the replica wants no
  /// frames. `effects` needs room for one frame. Returns when to be called again.
  Nanos tick(NodeId coordinator, std::uint64_t values_repaired, Nanos now, Effects& effects);
  /// Whether the parent's frames come in time, so that the coordinator need not send any.
  bool is_supplied() const { return watch_.is_fed(); }

 private:
  static constexpr std::size_t kRememberedProposals = 1'024;

  struct Passed {
    Instance instance{};
    Ballot ballot = kNoBallot;
    std::uint64_t fragments = 0;  // a bit for each
  };

  void send_to_children(const Received& in, Nanos now);
  bool is_new(const Received& in);

  Port& port_;
  const std::uint32_t self_;
  FeedWatch watch_;
  bool has_asked_ = false;
  Nanos ask_at_ = 0;
  std::array<Nanos, kLearnersMax> wanted_until_{};
  Nanos any_wanted_until_ = 0;
  std::vector<Passed> passed_ = std::vector<Passed>(kRememberedProposals);
};

}  // namespace annulus::consensus
