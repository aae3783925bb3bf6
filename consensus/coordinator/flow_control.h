// Decides whether a coordinator may propose now. Four limits hold proposals back: the window of
// undecided instances, the room on the link to the members, the credit that the replicas give
// (credit.h), and for commands the space in the logs (log_pace.h). The coordinator owns it, and its
// node reports the state of the link, the log and the replicas to it.
#pragma once

#include <algorithm>
#include <cstdint>

#include "consensus/acceptor/acceptor.h"
#include "consensus/coordinator/coordinator_types.h"
#include "consensus/coordinator/credit.h"
#include "consensus/coordinator/log_pace.h"
#include "consensus/coordinator/pull_watch.h"
#include "consensus/coordinator/term.h"

namespace annulus::consensus {

class FlowControl {
 public:
  /// The references outlive it. `acceptor` is that of the same node.
  FlowControl(const Configuration& configuration, std::uint32_t learner_window,
              std::uint32_t value_bytes_max, const Term& term, const Acceptor& acceptor,
              TermTimer& timer, CoordinatorCounters& counters);

  // The node calls these.

  /// Takes the state of the link to all members. Call it before the coordinator's tick and flush.
  void on_link(const dataplane::LinkState& link) { link_ = link; }
  /// Whether the coordinator's last flush stopped because that link had no room.
  bool waits_for_link() const { return term_.active() && link_.room_bytes == 0; }
  /// Call it in every turn of the log.
  void on_log(const LogProgress& progress, Nanos now) {
    pace_.update(progress, acceptor_.window().trimmed_below(), now);
  }
  /// Takes a learner's own report, which shows that it lives even if it has made no progress.
  void on_learner_status(std::uint32_t learner, const Credit::Report& report, Nanos now);
  /// Notes who is catching up. Without logs, the link keeps waiting for such an acceptor.
  void on_pull(const Received& in, Nanos now);
  /// The members for which the link need not wait.
  Laggards laggards(Nanos now) const {
    return {credit_.may_lag(), credit_.behind(), pulls_.behind(now)};
  }

  // The coordinator calls these.

  /// Takes a learner's progress that an acceptor has passed on with its votes.
  void on_credit(std::uint32_t learner, std::uint64_t epoch, Instance delivered_below, Nanos now);
  /// Forgets the replicas that are no longer where they were in `before`.
  void on_configuration(const Configuration& before);
  /// Nothing waits for credit any more, because the term is over.
  void unblock() { was_blocked_ = false; }
  /// Stops waiting for replicas that have stalled. `vote_delay` is the usual time of a decision.
  void release_stalled(Nanos vote_delay, Nanos now);

  /// Whether the window and the link allow the term's next proposal, and whether its instance is
  /// below `credit_below`. It counts the reason if not.
  bool allows(Instance credit_below);
  /// Whether the own log could take the command, and all undecided values once more.
  bool leaves_room(const Value& command) const;
  /// Call it after each burst of proposals.
  void end_burst(Nanos now);
  void on_sent(std::uint32_t bytes) {
    link_.room_bytes -= std::min<std::uint64_t>(link_.room_bytes, bytes);
  }

  const dataplane::LinkState& link() const { return link_; }
  auto& credit(this auto& flow) { return flow.credit_; }
  auto& pace(this auto& flow) { return flow.pace_; }

 private:
  const Configuration& configuration_;
  const std::uint32_t value_bytes_max_;
  const Term& term_;
  const Acceptor& acceptor_;
  TermTimer& timer_;
  CoordinatorCounters& counters_;
  dataplane::LinkState link_;
  Credit credit_;
  LogPace pace_;
  PullWatch pulls_{configuration_};
  bool is_blocked_ = false;   // The present burst has run out of credit.
  bool was_blocked_ = false;  // The last one did.
};

}  // namespace annulus::consensus
