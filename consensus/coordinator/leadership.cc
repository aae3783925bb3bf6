#include "consensus/coordinator/leadership.h"

#include "consensus/membership/replacement_poll.h"
#include "consensus/wire/lease_messages.h"

namespace annulus::consensus {
namespace {

/// Stands for the next ballot of this node, which is above every one that it has heard of.
constexpr Ballot kEveryBallot{~std::uint64_t{0}};

}  // namespace

Leadership::Leadership(const Configuration& members, const Acceptor& acceptor,
                       Coordinator& coordinator, Ballot promised, const HostClock& clock,
                       std::span<GroupFeed* const> feeds)
    : members_(members),
      acceptor_(acceptor),
      coordinator_(coordinator),
      election_(members, self_, promised),
      lease_grant_(clock),
      lease_(members, clock, lease_grant_, feeds) {
  // A node that starts at the initial members has granted no lease.
  if (acceptor.storage().keeps_all() && members.epoch > 1) lease_grant_.assume_granted();
}

void Leadership::on_log(const LogProgress& progress, bool is_full, bool is_adopting, Nanos now) {
  flush_time_ = progress.flush_time;
  is_log_full_ = is_full;
  const bool is_overtaken =
      is_adopting || !acceptor_.storage().accept_durable(acceptor_.window().chosen_below() - 1);
  log_stall_.update({progress.durable, !acceptor_.storage().writes().idle(), is_overtaken}, now);
  election_.on_log(!acceptor_.storage().promise_durable(), flush_time_, now);
}

bool Leadership::can_coordinate(Nanos now) const {
  // A candidate sends no heartbeats, so the others replace it if its disk is slower than theirs.
  const bool is_candidate = !term_.idle() && !term_.active();
  if (!is_candidate && log_stall_.must_yield(term_.quorum_time)) return false;
  const bool is_behind = acceptor_.window().is_far_behind();
  return !is_behind && !is_log_full_ && acceptor_.storage().settled() &&
         now >= coordinator_.resign_policy().yields_until();
}

void Leadership::elect(Nanos now, Effects& effects) {
  DCHECK(self_ < kAcceptorsMax);
  const bool able = can_coordinate(now);
  if (!able && !term_.idle()) coordinator_.resign();
  if (const auto bound_for = lease_grant_.take_change()) election_.on_lease(*bound_for, now);
  const bool missed = election_.tick(!term_.idle(), now, effects, able);
  wants_term_ &= able;
  if (wants_term_) keep_lease(now, effects);
  if ((wants_term_ || missed) && able && !lease_grant_.defers(kEveryBallot)) {
    wants_term_ = false;
    coordinator_.observe(election_.ballot());
    coordinator_.start(now, effects);
    election_.on_promised(term_.ballot, now);
  }
  const Ballot ballot = term_.idle() ? kNoBallot : term_.ballot;
  if (acceptor_.storage().keeps_all()) election_.announce(ballot, effects);
  roll_call_.tick({ballot, term_.active(), term_.decided_below}, self_, now, effects);
  coordinator_.resign_policy().set_present(roll_call_.present());
  if (roll_call_.is_cut_off()) coordinator_.resign();
}

Handover::State Leadership::handover_state() const {
  return {term_.active() ? term_.ballot : kNoBallot, acceptor_.window().chosen_below(),
          flush_time_};
}

void Leadership::keep_role(Nanos now, Effects& effects) {
  const bool has_failed = handover_.tick(handover_state(), self_, now, effects);
  keep_lease(now, effects);
  // The lease that it has released for a successor can be had again only with a new ballot.
  wants_term_ |= has_failed && !handover_.is_giving_up() && lease_.has_released(term_.ballot);
}

void Leadership::keep_lease(Nanos now, Effects& effects) {
  // A value that Phase 1 has recovered may be a change of members, which others can still decide.
  const bool has_recovered = term_.decided_below >= term_.recovered_below;
  const bool may_hold = term_.active() && has_recovered && !term_.changes_members() &&
                        !handover_.is_giving_up() && !wants_term_ &&
                        members_.versions.rules().is_served();
  lease_.tick(may_hold ? term_.ballot : kNoBallot, self_, now, effects);
  const Nanos silence = lease_.is_renewing(now) ? kLeasedSilence : kBusySilence;
  coordinator_.heartbeats().set_busy_silence(silence);
}

bool Leadership::yield_to(Ballot candidate, Nanos now, Effects& effects) {
  CHECK(candidate > acceptor_.promised());
  coordinator_.observe(candidate);
  keep_lease(now, effects);
  CHECK(term_.idle());
  return !lease_grant_.defers(candidate);
}

bool Leadership::on_frame(const Received& in, Nanos now, Effects& effects) {
  if (in.type == MessageType::kPreVote) {
    election_.on_pre_vote(in, now, effects);
  } else if (in.type == MessageType::kPreVoteAnswer) {
    const std::uint32_t question = message<PreVoteAnswer>(in.frame).question;
    if (ReplacementPoll::is_own(question)) return false;
    if (question == kNoQuestion) roll_call_.on_answer(in.sender());
    if (question != kNoQuestion) election_.on_pre_vote_answer(in, now);
  } else if (in.type == MessageType::kSuccessorAsk) {
    on_successor_ask(in, now, effects);
  } else if (in.type == MessageType::kSuccessorAnswer) {
    handover_.on_answer(in);
  } else if (in.type == MessageType::kLeaseAsk) {
    on_lease_ask(in, effects);
  } else if (in.type == MessageType::kLeaseAnswer) {
    lease_.on_answer(in);
  } else {
    return false;
  }
  return true;
}

void Leadership::on_successor_ask(const Received& in, Nanos now, Effects& effects) {
  const Ballot ballot{message<SuccessorAsk>(in.frame).ballot.get()};
  coordinator_.observe(ballot);
  const bool is_latest = ballot >= std::max(term_.highest_seen, acceptor_.promised());
  const bool is_able = is_latest && !wants_term_ && can_coordinate(now);
  wants_term_ |= handover_.on_ask(in, handover_state(), is_able, effects);
}

void Leadership::on_lease_ask(const Received& in, Effects& effects) {
  const auto& m = message<LeaseAsk>(in.frame);
  const Ballot ballot{m.ballot.get()};
  if (coordinator_of(ballot) != in.sender()) return;
  if (m.releases != 0) return lease_grant_.release(ballot);
  coordinator_.observe(ballot);  // A candidate with a lower ballot would raise it by itself.
  if (!acceptor_.storage().knows_all_accepts() || !lease_grant_.grant(ballot, acceptor_.promised()))
    return;
  const LeaseAnswer answer{m.ballot, m.asked_at_us};
  effects.send_now(in.from, MessageType::kLeaseAnswer, answer).is_datagram = true;
}

void Leadership::set_figures(OrderFigures& figures, Nanos now) const {
  const bool leads = term_.active();
  const NodeId leader = leads ? coordinator_of(term_.ballot) : election_.coordinator(now);
  figures[OrderFigure::kCoordinator].set(raw(leader));
  figures[OrderFigure::kCoordinates].set(leads);
  figures[OrderFigure::kLogStalledSeconds].set(log_stall_.duration() / kSecond);
}

void Leadership::add_counters(dataplane::Registry& registry, const std::string& node) {
  registry.add(node, "election", election_.counters());
  registry.add(node, "handover", handover_.counters());
  registry.add(node, "lease", lease_.counters());
  registry.add(node, "lease_grant", lease_grant_.counters());
}

}  // namespace annulus::consensus
