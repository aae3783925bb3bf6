// Sends a coordinator's Decision messages. Under load, decisions ride on the next proposal, so it
// sends one only when no proposal is expected soon. An idle coordinator repeats its last Decision
// as a heartbeat. Each one says how soon the next will follow, and acceptors start an election if
// it does not (election.h). The coordinator owns it, and calls it only while its term is active.
#pragma once

#include "consensus/coordinator/coordinator_types.h"
#include "consensus/coordinator/term.h"
#include "consensus/effects.h"

namespace annulus::consensus {

class Heartbeats {
 public:
  /// `gap_max` is the longest silence of an idle coordinator. The other arguments outlive it.
  Heartbeats(Nanos gap_max, const Term& term, TermTimer& timer, CoordinatorCounters& counters)
      : gap_max_(gap_max), term_(term), timer_(timer), counters_(counters) {}

  /// Sets how soon after a proposal the acceptors expect to hear from the coordinator again.
  void set_busy_silence(Nanos silence) { busy_silence_ = silence; }
  /// Makes the first heartbeat due at once.
  void begin_term(Nanos now);
  /// A Phase2A was sent, perhaps as a repetition, and counts as a heartbeat.
  void on_sent(Nanos now);
  /// That Phase2A was of a new instance, and has announced all decisions so far.
  void on_proposed(Nanos now);

  /// Announces new decisions, unless a proposal is about to. Call it once per burst.
  void flush(Nanos now, Effects& effects);
  /// Sends a heartbeat if one is due.
  void tick(const dataplane::LinkState& link, Nanos now, Effects& effects);
  /// Sends a Decision now. A `direct` one is not relayed from member to member.
  void send(bool direct, Nanos now, Effects& effects);

 private:
  Nanos gap_min() const;

  const Nanos gap_max_;
  const Term& term_;
  TermTimer& timer_;
  CoordinatorCounters& counters_;
  Instance told_below_ = kFirstInstance;  // The decisions below have been announced.
  Nanos tell_by_ = kNever;                // Later ones wait for a proposal until then.
  Nanos last_proposed_ = 0;
  Nanos proposal_gap_ = kSecond;  // the running mean of the time between proposals
  Nanos busy_silence_ = kBusySilence;
  Nanos gap_ = kBusySilence / 2;  // It doubles with each heartbeat of an idle coordinator.
  Nanos next_at_ = kNever;
};

}  // namespace annulus::consensus
