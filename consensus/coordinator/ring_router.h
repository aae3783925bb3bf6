// Chooses the ring of acceptors through which the votes of a coordinator's proposals travel. If a
// member stops voting, later proposals get a route without it. That needs no new Phase 1, because
// any majority decides. The coordinator owns it.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/acceptor/route.h"
#include "consensus/coordinator/coordinator_types.h"
#include "consensus/coordinator/relay_watch.h"
#include "consensus/coordinator/term.h"

namespace annulus::consensus {

class RingRouter {
 public:
  /// The arguments outlive it.
  RingRouter(const Configuration& configuration, const Term& term, CoordinatorCounters& counters)
      : configuration_(configuration), term_(term), counters_(counters) {}

  void begin_term();
  void on_configuration() { relays_.reset(configuration_.from); }
  const Route& route() const { return route_; }

  /// Takes all votes for the term's ballot, also those for instances that are decided already.
  void on_votes(Instance instance, AcceptorSet votes, Nanos now);
  /// Notes which members did not vote for a proposal that was just decided.
  void on_decided(const Term::Proposal& proposal, Nanos now);
  /// Proposals have to be repeated, so a member that relays them may be dead.
  void on_broken(Nanos now) { relays_.on_broken(now); }
  /// Whether proposals may be relayed from one member to the next: see RelayWatch.
  bool may_relay(const Credit& credit, Nanos now) const;

 private:
  /// The instances that were decided in a row without the vote of one acceptor.
  struct Silence {
    std::uint32_t instances = 0;
    Nanos race_ends_at = 0;  // Until then, its vote for the first may only have lost a race.
  };

  void reroute();

  const Configuration& configuration_;
  const Term& term_;
  CoordinatorCounters& counters_;
  Route route_;
  std::array<Silence, kAcceptorsMax> silent_{};
  RelayWatch relays_;
};

}  // namespace annulus::consensus
