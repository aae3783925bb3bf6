// An acceptor node's place among the members: its index and its id, or its requests to be admitted.
// The acceptor's stage owns it. Other threads may call standing(), majority_lost() and settled().
#pragma once

#include <atomic>
#include <cstdint>

#include "consensus/stages/change_requests.h"
#include "consensus/stages/node_reporting.h"

namespace annulus::consensus {

enum class Standing : std::uint8_t {
  kMember,
  kJoining,       // It asks to be admitted.
  kRemoved,       // It was a member, and tells the others what it knows until it is restarted.
  kMajorityLost,  // It is a member, but a majority of the acceptors has lost its votes.
};

class AcceptorSeat {
 public:
  /// With an `incarnation` of 0, the node is the member that has the port's id. The references
  /// outlive it.
  AcceptorSeat(const Configuration& configuration, Port& port, std::uint64_t incarnation,
               dataplane::Counters<NodeCounter>& counters);

  /// Resumes as the member that the node was, or begins to join. Call it once the log is restored.
  void resume(const Acceptor& acceptor);
  /// Makes a joining node a member if the configuration lists its incarnation, and says so.
  bool take_if_admitted(Nanos now);
  /// Finds a member's index in a new configuration. It is removed if it has none.
  void on_configuration();
  /// A joining node asks all acceptors to admit it. Returns when to call it again.
  Nanos ask_to_join(const ChangeRequests& requests, Nanos now, Effects& effects);
  /// A member calls it when it hears that an acceptor has lost its votes, or has them again.
  void judge_majority(const ChangeRequests& requests, Nanos now);
  void set_settled(bool is_settled) {
    if (is_settled != settled()) settled_.store(is_settled, std::memory_order_relaxed);
  }

  /// The index among the acceptors, or kAcceptorsMax if the node is no member.
  const std::uint32_t& self() const { return self_; }
  Standing standing() const { return standing_.load(std::memory_order_relaxed); }
  bool is_member() const {
    return standing() == Standing::kMember || standing() == Standing::kMajorityLost;
  }
  /// Whether it sends frames under an id: as a member, or as the one it was until its removal.
  bool has_id() const { return port_.identity().node != kNoNode; }
  /// Whether too many acceptors have lost their votes to decide anything or to admit anybody.
  bool majority_lost() const {
    return standing() == Standing::kMajorityLost || joins_in_vain_.load(std::memory_order_relaxed);
  }
  /// Whether the acceptor held all that earlier members decided, as of the last turn.
  bool settled() const { return settled_.load(std::memory_order_relaxed); }

 private:
  void set_standing(Standing next) { standing_.store(next, std::memory_order_relaxed); }

  const Configuration& configuration_;
  Port& port_;
  dataplane::Counters<NodeCounter>& counters_;
  std::uint64_t incarnation_;
  std::uint32_t self_ = kAcceptorsMax;
  Nanos join_at_ = 0;
  // Other threads read these three, which publish no other data.
  std::atomic<Standing> standing_{Standing::kMember};
  std::atomic<bool> settled_{false};
  std::atomic<bool> joins_in_vain_{false};
};

}  // namespace annulus::consensus
