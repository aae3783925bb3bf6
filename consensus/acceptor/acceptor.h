// The acceptor of Ring Paxos. It promises ballots (Phase 1), accepts values and passes its votes
// along the ring (Phase 2). It takes messages and the time, and returns effects. One core owns it.
// Its parts hold the instances (InstanceWindow), log them (AcceptorStorage), and make up for lost
// messages (AcceptorRepair). Numbers such as T6 name the rules in docs/internals/protocol.md.
#pragma once

#include <cstdint>

#include "consensus/acceptor/acceptor_repair.h"
#include "consensus/acceptor/acceptor_storage.h"
#include "consensus/acceptor/instance_window.h"
#include "consensus/acceptor/vote_sender.h"
#include "consensus/latency.h"
#include "consensus/wire/port.h"
#include "consensus/wire/read_messages.h"

namespace annulus::consensus {

/// Promises and votes count only between nodes that have the same configuration (T5b).
inline bool shares_epoch(const Received& in, const Configuration& configuration) {
  return in.frame.header->config_epoch == configuration.epoch;
}

/// The acceptor keeps these rules:
/// - It never votes below the highest ballot that it has promised.
/// - It votes only for a value that it holds completely. Votes that arrive before their value are
///   *parked* until it is there.
/// - A proposal names its *route*: the ring of acceptors through which the votes travel. The first
///   of them starts a Phase2B, each adds its vote, and the last is the coordinator.
/// - An acceptor outside the route is a *spare*. It accepts everything, but votes to the
///   coordinator only when the ring is late, or at once if it races. Every acceptor answers a
///   repeated proposal directly.
/// - A value counts as chosen only if it was proposed at the ballot that a decision names (T6).
/// - It votes only on instances that the present configuration governs (membership.h).
/// - With a log, promises and accepts are durable before anybody hears of them (T5).
class Acceptor {
 public:
  /// A Phase1A that is not answered yet. Its ballot is 0 if there is none.
  struct Phase1Request {
    Endpoint from;
    Ballot ballot{};
    Instance first{};
  };

  /// `self` is its index among the acceptors. The configuration and the pool outlive it.
  Acceptor(const Configuration& configuration, std::uint32_t self, const AcceptorOptions& options,
           dataplane::BufferPool& assembly_pool);

  /// Restores what the log recovered. It must be the first call.
  void restore(const RecoveredAcceptor& recovered);
  /// Promises a ballot that a copied log may have forgotten (T30), unless it has a higher one.
  void renew_promise(Ballot ballot, Effects& effects);
  /// Starts a newly admitted acceptor, which fetches the values from the configuration's `base` on.
  void begin(Nanos now);
  /// The node's configuration has changed from `before`, and this acceptor's index to `self`.
  void on_configuration(const Configuration& before, std::uint32_t self, Nanos now);

  /// Returns whether on_phase1a() would promise a higher ballot than before.
  bool would_promise(const Phase1A& m) const;
  void on_phase1a(const Received& in, Effects& effects);
  void on_phase2a(const Received& in, Nanos now, Effects& effects);
  void on_phase2b(const Received& in, Nanos now, Effects& effects);
  void on_decided(const Decided& decided, Nanos now);
  /// Takes a value that it has pulled from another acceptor.
  void on_value(const Received& in, Nanos now, Effects& effects);
  /// A backup also gets values that are trimmed but still in the log, from `kept_from` on.
  void on_pull(const Received& in, Effects& effects, Instance kept_from = kLatest);

  /// The coordinator on the same node calls these for its own ballot and its own proposals. They
  /// return false if a higher ballot was promised meanwhile, or if the value cannot be stored.
  bool promise(Ballot ballot, Effects& effects);
  bool accept(Instance instance, Ballot ballot, const Value& value, const Slice& bytes,
              const Route& route, Nanos now, Effects& effects);

  /// Sends the promises and votes that waited for the log. It stops when the effects are full, so
  /// call it in every turn.
  void on_durable(const LogProgress& progress, Nanos now, Effects& effects);
  /// Sends the votes gathered since the last call. Call it once per burst.
  void flush(Effects& effects);
  /// Runs the timers for a late ring and for missing values. deadline() says when to call it next.
  void tick(Nanos now, Effects& effects);
  Nanos deadline() const { return alarm_.deadline(); }

  Ballot promised() const { return promised_; }
  auto& window(this auto& acceptor) { return acceptor.window_; }
  auto& storage(this auto& acceptor) { return acceptor.storage_; }
  auto& votes(this auto& acceptor) { return acceptor.votes_; }
  AcceptorRepair& repair() { return repair_; }
  AcceptorCounters& counters() { return counters_; }

 private:
  using Slot = InstanceWindow::Slot;  // all that is known of one instance

  void raise_promise(Ballot ballot, Effects& effects);
  void take_fragment(Slot& slot, Ballot ballot, const Value& value, const Fragment& fragment,
                     const Received& in, const Route& route, Nanos now, Effects& effects);
  void vote_accepted(Slot& slot, Effects& effects);
  void take_votes(const Phase2BEntry& entry, Ballot ballot, std::uint32_t sender, Effects& effects);
  void vote(const Slot& slot, AcceptorSet votes, std::uint32_t to, Effects& effects);
  void vote_if_late(Slot& slot, Nanos now, Effects& effects);
  bool vote_durable(const Slot& slot) const;
  void advance_chosen();

  AcceptorCounters counters_;
  const Configuration& configuration_;
  std::uint32_t self_;
  const AcceptorOptions options_;
  dataplane::BufferPool& pool_;
  Ballot promised_{};
  bool promised_here_ = false;  // The promised ballot belongs to the present configuration.
  Phase1Request unanswered_;    // It waits until the promise is durable.
  Alarm alarm_;
  InstanceWindow window_{configuration_, options_, counters_};
  AcceptorStorage storage_{configuration_, options_, window_, pool_, counters_};
  AcceptorRepair repair_{configuration_, options_, window_, storage_, alarm_, pool_, counters_};
  VoteSender votes_{configuration_, options_};
};

}  // namespace annulus::consensus
