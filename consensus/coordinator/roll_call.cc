#include "consensus/coordinator/roll_call.h"

namespace annulus::consensus {

void RollCall::tick(const Term& term, std::uint32_t self, Nanos now, Effects& effects) {
  // A change of members brings a new ballot, so no index outlives its configuration.
  if (term.ballot != term_.ballot) {
    term_ = term;
    present_ = just(self);
    progress_round_ = round_;
    round_at_ = term.ballot == kNoBallot ? kNever : now + kInterval;
  }
  if (now < round_at_) return;
  round_at_ = now + kInterval;
  const bool has_progressed = term != term_;
  term_ = term;
  if (has_progressed || !term.is_active) progress_round_ = round_;
  ++round_;
  for (std::uint32_t i = 0; i < configuration_.acceptors.size(); ++i) {
    if (i == self) continue;
    if (round_ - answered_round_[i] > kMissedRoundsMax) {
      present_ = AcceptorSet{raw(present_) & ~raw(just(i))};
    }
    if (has_progressed) continue;
    const Endpoint& to = configuration_.acceptors[i].endpoint;
    const PreVote call{raw(kNoBallot), kNoQuestion};
    effects.send_now(to, MessageType::kPreVote, call).is_datagram = true;
  }
}

void RollCall::on_answer(NodeId from) {
  const auto acceptor = configuration_.acceptor_index(from);
  if (!acceptor) return;
  answered_round_[*acceptor] = round_;
  present_ = present_ | just(*acceptor);
}

}  // namespace annulus::consensus
