// Decides when this node's coordinator runs Phase 1, and when it resigns. Paxos leaves that open,
// and is safe with any choice. A term begins after an election or a handover, once no read lease
// binds the node. It ends when the node is cut off or its log cannot keep up. The acceptor's stage
// owns it. Its methods need room for Effects::kPerStepMax frames.
#pragma once

#include "consensus/acceptor/log_stall.h"
#include "consensus/coordinator/coordinator.h"
#include "consensus/coordinator/election.h"
#include "consensus/coordinator/handover.h"
#include "consensus/coordinator/lease_holder.h"
#include "consensus/coordinator/roll_call.h"
#include "consensus/side_role.h"

namespace annulus::consensus {

class Leadership final : public SideRole {
 public:
  /// `promised` is the ballot in the node's log. All other arguments outlive it.
  Leadership(const Configuration& members, const Acceptor& acceptor, Coordinator& coordinator,
             Ballot promised, const HostClock& clock, std::span<GroupFeed* const> feeds);

  /// Takes the node's index among the acceptors, at its start and after each change of members.
  void on_configuration(std::uint32_t self) {
    self_ = self;
    election_.on_configuration(self);
  }
  /// Makes elect() begin a term as soon as no lease binds the node, unless it cannot coordinate.
  void want_term() { wants_term_ = true; }
  bool wants_term() const { return wants_term_; }

  /// Call it in every turn of a log. `is_adopting` says that a decided configuration waits for it.
  void on_log(const LogProgress& progress, bool is_full, bool is_adopting, Nanos now);
  /// Begins or ends a term. Call it once all frames that have arrived are read.
  void elect(Nanos now, Effects& effects);
  /// Renews or releases the lease, and looks for a successor. Call it after Coordinator::flush().
  void keep_role(Nanos now, Effects& effects);

  /// Gives up the node's term and lease for a candidate. Returns whether the acceptor may promise
  /// now, which it may not while a lease binds it.
  bool yield_to(Ballot candidate, Nanos now, Effects& effects);
  /// Call it after the acceptor has handled a Phase 1A, which it may have refused.
  void on_promised(Nanos now) {
    coordinator_.observe(acceptor_.promised());
    election_.on_promised(acceptor_.promised(), now);
  }
  /// A proposal or a decision has arrived, whose sender will be heard again `within` this time.
  void on_coordinator(NodeId sender, Ballot ballot, Nanos within, Nanos now) {
    coordinator_.observe(ballot);
    election_.on_coordinator(sender, ballot, within, now);
    handover_.on_coordinator(ballot);
  }
  bool on_frame(const Received& in, Nanos now, Effects& effects) override;
  Nanos deadline() const override {
    return std::min(std::min(election_.deadline(), roll_call_.deadline()),
                    std::min(handover_.deadline(), lease_.deadline()));
  }
  void set_figures(OrderFigures& figures, Nanos now) const override;

  std::int64_t lease_ends_us() const { return lease_.ends_us(term_.ballot); }
  Handover& handover() { return handover_; }
  const Handover& handover() const { return handover_; }
  void add_counters(dataplane::Registry& registry, const std::string& node);

 private:
  bool can_coordinate(Nanos now) const;
  Handover::State handover_state() const;
  void keep_lease(Nanos now, Effects& effects);
  void on_successor_ask(const Received& in, Nanos now, Effects& effects);
  void on_lease_ask(const Received& in, Effects& effects);

  const Configuration& members_;
  const Acceptor& acceptor_;
  Coordinator& coordinator_;
  const Term& term_ = coordinator_.term();
  std::uint32_t self_ = kAcceptorsMax;
  bool wants_term_ = false;
  Election election_;
  RollCall roll_call_{members_};
  Handover handover_{members_};
  LeaseGrant lease_grant_;
  LeaseHolder lease_;
  LogStall log_stall_;
  Nanos flush_time_ = 0;
  bool is_log_full_ = false;
};

}  // namespace annulus::consensus
