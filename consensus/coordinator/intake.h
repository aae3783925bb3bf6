// Holds the new values that wait for a coordinator to propose them: the commands that clients
// submit (submit_streams.h), and a change of members (member_changes.h). It keeps a command back
// while the cluster's feature level is too old, or while it needs a tick of a clock (tick_gate.h).
// The coordinator owns it, and its node gives it the submissions and the requests.
#pragma once

#include "consensus/clock/tick_gate.h"
#include "consensus/coordinator/coordinator_types.h"
#include "consensus/coordinator/flow_control.h"
#include "consensus/coordinator/member_changes.h"
#include "consensus/coordinator/submit_streams.h"
#include "consensus/coordinator/term.h"

namespace annulus::consensus {

class Intake {
 public:
  using Command = SubmitStreams::Ready;

  /// All arguments but the options outlive it.
  Intake(const Configuration& configuration, const CoordinatorOptions& options, const Term& term,
         const Acceptor& acceptor, const FlowControl& flow, const TermTimer& timer,
         dataplane::BufferPool& pool, CoordinatorCounters& counters);

  // The node calls these.

  /// Takes a Submit or a SubmitProbe.
  void on_submit(const Received& in, Nanos now) { streams_.take(in, now, ticks_.arrival_us()); }
  /// Queues the change, if it is allowed. It may still come to nothing when another coordinator
  /// takes over, so the caller asks again with the same operation id.
  ChangeVerdict change(const Change& change, Nanos now);
  /// Call it after each replica's report; see MemberChanges::finish_move().
  void finish_move(Nanos now);
  /// Call it after FlowControl::on_log(); see MemberChanges::retire_replica().
  void retire_replica(Nanos now);
  bool has_least_versions() const { return has_least_versions_; }
  /// Queues the upgrade to those versions if it can. Call it until has_least_versions().
  void raise_to_least_versions(Nanos now);

  // The coordinator calls these.

  /// Returns the next command that may be proposed, or null. It may also queue the change that
  /// founds a new cluster. A waiting change goes ahead of the command.
  const Command* next_command();
  /// Removes the command that next_command() returned, which now has `instance`.
  void on_proposed(const Command& command, Instance instance);
  /// Offers the commands again whose ticks have been decided. Returns whether there are any.
  bool resume_ticked();
  void on_configuration();
  /// Drops all that waits, when a term ends. Clients and operators send it again.
  void clear();

  SubmitStreams& streams() { return streams_; }
  TickGate& tick_gate() { return ticks_; }
  MemberChanges& changes() { return changes_; }
  /// The time from a value's first frame to its decision.
  dataplane::Histogram& ordered_ns() { return ordered_ns_; }

 private:
  const Command* next_admitted();
  bool takes_value_of(NodeId proposer) const;
  bool takes_changes() const { return term_.active() && !term_.changes_members(); }

  const Configuration& configuration_;
  const Versions least_versions_;
  const Term& term_;
  const FlowControl& flow_;
  const TermTimer& timer_;
  CoordinatorCounters& counters_;
  SubmitStreams streams_;
  TickGate ticks_;
  MemberChanges changes_;
  bool has_least_versions_ = configuration_.versions.covers(least_versions_);
  dataplane::Histogram ordered_ns_;
};

}  // namespace annulus::consensus
