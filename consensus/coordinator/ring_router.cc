#include "consensus/coordinator/ring_router.h"

namespace annulus::consensus {
namespace {

/// Instances decided in a row without the vote of a ring member before the ring goes around it.
constexpr std::uint32_t kSilentMax = 16;

}  // namespace

void RingRouter::begin_term() {
  route_ = Route(configuration_, term_.self);
  silent_ = {};
}

/// A vote that takes at most twice as long as the decision did has only lost a race. A slower
/// member is still routed around, because a spare that does not race waits before it votes.
void RingRouter::on_votes(Instance instance, AcceptorSet votes, Nanos now) {
  if (configuration_.dissemination == Dissemination::kRing) relays_.on_votes(instance, votes);
  if (instance < term_.from || instance >= term_.next) return;
  if (term_.next - instance > term_.proposals.size()) return;
  const Term::Proposal& proposal = term_.proposal(instance);
  if (!proposal.decided || now - proposal.proposed > 2 * proposal.slowest_vote) return;
  for (std::uint32_t i = 0; i < configuration_.acceptors.size(); ++i) {
    if (contains(votes, i)) silent_[i] = {};
  }
}

void RingRouter::on_decided(const Term::Proposal& proposal, Nanos now) {
  DCHECK(proposal.decided);
  bool bypassed = false;
  bool broken = false;
  for (std::uint32_t i = 0; i < configuration_.acceptors.size(); ++i) {
    const bool voted = contains(proposal.votes, i);
    Silence& silence = silent_[i];
    if (voted) silence = {};
    if (!voted && silence.instances++ == 0) silence.race_ends_at = now + proposal.slowest_vote;
    bypassed |= voted && !route_.contains(i);
    broken |= route_.contains(i) && silence.instances >= kSilentMax && now >= silence.race_ends_at;
  }
  if (bypassed) counters_[CoordinatorCounter::kDecidedBySpare].add();
  if (broken) reroute();
}

/// Routes the votes through the acceptors that voted most recently.
void RingRouter::reroute() {
  const auto count = static_cast<std::uint32_t>(configuration_.acceptors.size());
  const std::uint32_t self = term_.self;
  WireRoute wire;
  wire.acceptor.fill(kRouteEnd);
  AcceptorSet taken = just(self);
  for (std::uint32_t place = 0; place + 1 < route_.size(); ++place) {
    std::uint32_t best = self;
    for (std::uint32_t i = 1; i < count; ++i) {
      const std::uint32_t acceptor = (self + i) % count;
      if (contains(taken, acceptor)) continue;
      if (best == self || silent_[acceptor].instances < silent_[best].instances) best = acceptor;
    }
    taken = taken | just(best);
    wire.acceptor[place] = static_cast<std::uint8_t>(best);
  }
  wire.acceptor[route_.size() - 1] = static_cast<std::uint8_t>(self);
  silent_ = {};
  const Route next(wire);
  CHECK(next.size() == route_.size() && next.coordinator() == self);
  if (next == route_) return;
  route_ = next;
  counters_[CoordinatorCounter::kRerouted].add();
}

bool RingRouter::may_relay(const Credit& credit, Nanos now) const {
  const auto acceptors = static_cast<std::uint32_t>(configuration_.acceptors.size());
  if (!relays_.whole(acceptors, term_.self, term_.decided_below, now)) return false;
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    if (configuration_.learners[i].id != kNoNode && !credit.near(i)) return false;
  }
  return true;
}

}  // namespace annulus::consensus
