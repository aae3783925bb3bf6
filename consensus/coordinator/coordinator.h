// The coordinator of Ring Paxos. It begins a term with Phase 1 (phase1.h). In Phase 2 it gives each
// value an instance, proposes it to all members, and counts the votes that come round the ring. It
// takes messages and the time, and returns effects. It shares a core with its node's acceptor,
// whose vote it casts with each proposal. Leadership says when it starts a term.
#pragma once

#include <cstdint>

#include "consensus/acceptor/acceptor.h"
#include "consensus/coordinator/coordinator_types.h"
#include "consensus/coordinator/flow_control.h"
#include "consensus/coordinator/heartbeats.h"
#include "consensus/coordinator/intake.h"
#include "consensus/coordinator/phase1.h"
#include "consensus/coordinator/proposal_retries.h"
#include "consensus/coordinator/resign_policy.h"
#include "consensus/coordinator/ring_router.h"
#include "consensus/coordinator/term.h"

namespace annulus::consensus {

/// Safety rests on these rules, whose numbers are those of docs/internals/protocol.md:
/// - A ballot belongs to one coordinator, and serves for one Phase 1 (T2).
/// - The values that Phase 1 has recovered are proposed first, at their instances (T7).
/// - A value is decided when a majority has accepted it at the same instance and ballot.
/// - A change of members is a value. Nothing is proposed after it until it is decided, and Phase 1
///   is then run among the new members (T5b).
///
/// Apart from Phase1, its parts only decide what happens when.
class Coordinator {
 public:
  /// `self` is the node's index among the acceptors. All other references but the options outlive
  /// it.
  Coordinator(const Configuration& configuration, std::uint32_t self,
              const CoordinatorOptions& options, Acceptor& acceptor,
              dataplane::BufferPool& assembly_pool);

  /// Starts Phase 1 with a ballot above every one that it has seen.
  void start(Nanos now, Effects& effects);
  /// Another coordinator's ballot was seen. A higher one ends this coordinator's term.
  void observe(Ballot ballot);
  /// Ends the term and falls silent, so that the others elect a new coordinator.
  void resign();
  /// The node's configuration has changed from `before`, and its index to `self`. The coordinator
  /// that decided the change starts a new term. It needs room for Effects::kPerStepMax frames.
  void on_configuration(const Configuration& before, std::uint32_t self, Nanos now,
                        Effects& effects);

  void on_phase1b(const Received& in, Nanos now, Effects& effects);
  /// Takes a value that Phase 1 may have pulled.
  void on_value(const Received& in, Nanos now, Effects& effects);
  void on_phase2b(const Received& in, Nanos now);
  /// An acceptor has promised a higher ballot, or its log is full.
  void on_reject(const Received& in, Nanos now);
  /// Counts the promise and the votes of the node's own acceptor that have become durable.
  void on_durable(Nanos now, Effects& effects);

  /// Proposes what may be proposed, announces decisions, and acknowledges submissions. Call it once
  /// per burst.
  void flush(Nanos now, Effects& effects);
  /// Runs the timers. `heard` says that all frames that have arrived were read. Until then nothing
  /// counts as lost, and no replica as stalled.
  void tick(Nanos now, Effects& effects, bool heard = true);
  Nanos deadline() const { return timer_.deadline(); }
  /// Whether it waits for promises or votes that a connected majority is writing to its logs.
  bool waits_for_disks(Nanos now) const;

  const Term& term() const { return term_; }
  Intake& intake() { return intake_; }
  FlowControl& flow() { return flow_; }
  Heartbeats& heartbeats() { return heartbeats_; }
  ResignPolicy& resign_policy() { return resign_policy_; }
  CoordinatorCounters& counters() { return counters_; }

 private:
  void begin_phase1(Nanos now, Effects& effects);
  void follow(Phase1::Outcome outcome, Nanos now, Effects& effects);
  void end_term();
  void propose_all(Nanos now, Effects& effects);
  // These four return whether the coordinator may go on proposing.
  bool propose_recovered(Nanos now, Effects& effects);
  bool propose_change(Nanos now, Effects& effects);
  bool propose_command(const Intake::Command& command, Nanos now, Effects& effects);
  bool propose(const Value& value, const Slice& bytes, Nanos received, Nanos now, Effects& effects);
  void send_phase2a(Instance instance, bool repeated, Nanos now, Effects& effects);
  void count_own_votes(Nanos now);
  void add_votes(Instance instance, AcceptorSet votes, Nanos now);

  const Configuration& configuration_;
  const std::uint32_t fragment_bytes_;
  Acceptor& acceptor_;
  dataplane::BufferPool& pool_;
  CoordinatorCounters counters_;
  Term term_;
  Instance own_next_ = kFirstInstance;  // the next instance whose own vote is to be counted
  TermTimer timer_;
  Phase1 phase1_;
  FlowControl flow_;
  Intake intake_;
  Heartbeats heartbeats_;
  ResignPolicy resign_policy_;
  RingRouter router_{configuration_, term_, counters_};
  ProposalRetries retries_{configuration_, term_, timer_, resign_policy_, counters_};
};

}  // namespace annulus::consensus
