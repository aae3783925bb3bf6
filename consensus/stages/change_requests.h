// Takes the requests for changes of members that reach an acceptor, from operators and from nodes
// that ask to be admitted, and passes them to the coordinator once they may be proposed. The
// acceptor's stage owns it.
#pragma once

#include "consensus/coordinator/coordinator.h"
#include "consensus/coordinator/support_poll.h"
#include "consensus/membership/join_requests.h"
#include "consensus/membership/membership.h"
#include "consensus/membership/pending_changes.h"
#include "consensus/membership/replacement_poll.h"
#include "consensus/side_role.h"
#include "consensus/stages/node_reporting.h"

namespace annulus::consensus {

/// The methods that take effects need room for Effects::kPerStepMax frames.
class ChangeRequests final : public SideRole {
 public:
  /// All arguments outlive it.
  ChangeRequests(const Configuration& members, const Port& port, Coordinator& coordinator,
                 dataplane::Counters<NodeCounter>& counters)
      : members_(members), port_(port), coordinator_(coordinator), counters_(counters) {}

  PendingChanges& pending() { return pending_; }
  /// Passes the oldest pending request on. `promised` is the ballot of the node's acceptor.
  void forward(Ballot promised, Nanos now, Effects& effects);
  /// Takes the place of forward() while the node may send nothing, so that requests still expire.
  void withhold(Nanos now) { (void)pending_.poll(members_, now); }
  Nanos deadline() const override { return pending_.deadline(); }
  bool on_frame(const Received& in, Nanos now, Effects& effects) override;

  /// Returns whether the request comes from the address of an acceptor, which has therefore lost
  /// its votes. `self` is this node's index among the acceptors.
  bool on_join(const Received& in, std::uint32_t self, Nanos now, Effects& effects);

  /// Whether a majority of the acceptors may still know their votes, as far as this node has heard.
  bool has_majority_left(bool is_member, Nanos now) const;

  JoinRequests& joins() { return joins_; }

 private:
  void on_change(Change change, Nanos now, Effects& effects);

  const Configuration& members_;
  const Port& port_;
  Coordinator& coordinator_;
  dataplane::Counters<NodeCounter>& counters_;
  JoinRequests joins_;
  ReplacementPoll replacement_poll_{members_};
  SupportPoll support_poll_{members_, port_.identity()};
  PendingChanges pending_;
};

}  // namespace annulus::consensus
