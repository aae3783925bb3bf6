// Phase 1 of Paxos, run once for all instances that are not known to be chosen. It gathers the
// promises of a majority, and finds for each instance the value that was accepted at the highest
// ballot. Promises name values only by id, so it then collects their bytes. A hole below the last
// accepted instance becomes a no-op (T7). The coordinator owns it, and proposes these values again.
#pragma once

#include <cstdint>

#include "consensus/acceptor/acceptor.h"
#include "consensus/coordinator/coordinator_types.h"
#include "consensus/coordinator/promise_tracker.h"
#include "consensus/coordinator/term.h"

namespace annulus::consensus {

class Phase1 {
 public:
  enum class Outcome : std::uint8_t {
    kPending,
    kWon,           // A majority has promised, and every recovered value is complete.
    kValueLost,     // No living acceptor has a reported value. Start again with a new ballot.
    kTooFarBehind,  // More instances are open than an acceptor can hold. Give up.
  };
  using Recovered = PromiseTracker::Recovered;

  /// All arguments but the settings outlive it. `acceptor` is that of the same node.
  Phase1(const Configuration& configuration, const SettingsFingerprint& settings, const Term& term,
         Acceptor& acceptor, TermTimer& timer, dataplane::BufferPool& pool,
         CoordinatorCounters& counters);

  /// Starts for the term's ballot, which the node's own acceptor has just promised.
  Outcome begin(Nanos now, Effects& effects);
  /// Drops the promises and the recovered values.
  void clear();

  // Call these four only between begin() and an outcome other than kPending.
  /// Sends the Phase1A once the own acceptor's promise is durable.
  Outcome on_durable(Nanos now, Effects& effects);
  /// Takes a Phase1B for the term's ballot, from the acceptor with the index `acceptor`.
  Outcome on_promise(std::uint32_t acceptor, const Phase1B& m, Nanos now, Effects& effects);
  Outcome on_value(const Received& in, Nanos now, Effects& effects);
  /// Repeats the Phase1A or the pulls at retry_at(). `present` are the acceptors that are heard.
  Outcome tick(AcceptorSet present, Nanos now, Effects& effects);
  Nanos retry_at() const { return retry_at_; }

  bool has_majority() const { return promises_.has_majority(); }
  /// Whether the promises are settled, so that only the bytes of values may be missing.
  bool is_collecting() const { return is_collecting_; }

  // These are the results, after kWon.
  Instance from() const { return from_; }
  Instance recovered_below() const { return promises_.below(); }
  /// `instance` lies between the two.
  Recovered& recovered(Instance instance) { return promises_.at(instance); }
  /// How long a majority took to write its promise.
  Nanos quorum_time() const { return quorum_time_; }

 private:
  void merge_own();
  void send_phase1a(Nanos now, Effects& effects);
  Outcome count_promise(std::uint32_t acceptor, Nanos now, Effects& effects);
  void tell_own_acceptor(Nanos now, Effects& effects);
  void fill_locally();
  Outcome collect(Nanos now, Effects& effects);
  void retry_later(Nanos now);

  const Configuration& configuration_;
  const SettingsFingerprint settings_;
  const Term& term_;
  Acceptor& acceptor_;
  TermTimer& timer_;
  dataplane::BufferPool& pool_;
  CoordinatorCounters& counters_;
  PromiseTracker promises_{configuration_};
  Instance from_ = kFirstInstance;  // Some acceptor knows that all instances below are chosen.
  bool is_collecting_ = false;
  std::uint32_t collect_rounds_ = 0;
  Nanos began_at_ = 0;
  Nanos retry_at_ = kNever;
  Nanos quorum_time_ = 0;
};

}  // namespace annulus::consensus
