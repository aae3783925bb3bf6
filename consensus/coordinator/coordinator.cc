#include "consensus/coordinator/coordinator.h"

#include <algorithm>
#include <bit>

#include "dataplane/counter_names.h"
#include "dataplane/hash.h"

namespace annulus::consensus {

Coordinator::Coordinator(const Configuration& configuration, std::uint32_t self,
                         const CoordinatorOptions& options, Acceptor& acceptor,
                         dataplane::BufferPool& assembly_pool)
    : configuration_(configuration),
      fragment_bytes_(options.fragment_bytes),
      acceptor_(acceptor),
      pool_(assembly_pool),
      term_{.self = self, .proposals = std::vector<Term::Proposal>(options.window)},
      phase1_(configuration, options.fingerprint, term_, acceptor, timer_, pool_, counters_),
      flow_(configuration, options.learner_window, pool_.capacity(), term_, acceptor, timer_,
            counters_),
      intake_(configuration, options, term_, acceptor, flow_, timer_, pool_, counters_),
      heartbeats_(options.heartbeat, term_, timer_, counters_),
      resign_policy_(configuration, term_, timer_,
                     {acceptor.storage().keeps_all(), options.replica_gone}) {
  CHECK(std::has_single_bit(options.window) && options.window <= kUndecidedMax / 2);
}

// --- The beginning of a term

void Coordinator::start(Nanos now, Effects& effects) {
  if (!term_.idle()) end_term();
  begin_phase1(now, effects);
}

/// Starts Phase 1 with a new ballot. Submitted values stay queued.
void Coordinator::begin_phase1(Nanos now, Effects& effects) {
  const std::uint64_t round = round_of(std::max(term_.highest_seen, acceptor_.promised())) + 1;
  term_.ballot = term_.highest_seen = make_ballot(round, configuration_.acceptors[term_.self].id);
  counters_[CoordinatorCounter::kElectionsStarted].add();
  CHECK(acceptor_.promise(term_.ballot, effects));
  term_.state = Term::State::kPhase1;
  term_.barrier = Term::kNoBarrier;
  router_.begin_term();
  resign_policy_.begin_term();
  retries_.begin_term();
  flow_.unblock();
  follow(phase1_.begin(now, effects), now, effects);
}

void Coordinator::on_phase1b(const Received& in, Nanos now, Effects& effects) {
  const auto& m = message<Phase1B>(in.frame);
  const auto acceptor = configuration_.acceptor_index(in.sender());
  const bool is_wanted = term_.state == Term::State::kPhase1 && !phase1_.is_collecting();
  if (!is_wanted || Ballot{m.ballot.get()} != term_.ballot || !acceptor) {
    return counters_[CoordinatorCounter::kDropStaleVote].add();
  }
  follow(phase1_.on_promise(*acceptor, m, now, effects), now, effects);
}

void Coordinator::on_value(const Received& in, Nanos now, Effects& effects) {
  if (term_.state == Term::State::kPhase1) follow(phase1_.on_value(in, now, effects), now, effects);
}

/// Acts on the outcome of a step of Phase 1.
void Coordinator::follow(Phase1::Outcome outcome, Nanos now, Effects& effects) {
  CHECK(term_.state == Term::State::kPhase1);
  switch (outcome) {
    case Phase1::Outcome::kPending:
      return;
    case Phase1::Outcome::kValueLost:
      return start(now, effects);
    case Phase1::Outcome::kTooFarBehind:
      counters_[CoordinatorCounter::kDropTooFarBehind].add();
      return end_term();
    case Phase1::Outcome::kWon:
      counters_[CoordinatorCounter::kElectionsWon].add();
      term_.state = Term::State::kActive;
      term_.from = term_.next = term_.decided_below = own_next_ = phase1_.from();
      term_.recovered_below = phase1_.recovered_below();
      term_.quorum_time = phase1_.quorum_time();
      flow_.credit().begin_term(term_.next, timer_.awake(now));
      return heartbeats_.begin_term(now);
  }
}

// --- Phase 2A: proposals

void Coordinator::flush(Nanos now, Effects& effects) {
  // An earlier term decided the next instance, and our acceptor has dropped its value. Nobody can
  // propose it again, so Phase 1 has to find a later start.
  const InstanceWindow& own = acceptor_.window();
  if (term_.active() && term_.next < own.chosen_below() &&
      own.accepted(term_.next).ballot == kNoBallot) {
    start(now, effects);
  }
  if (term_.active()) {
    while (const auto instance = retries_.next_repeat(flow_.link(), now, effects)) {
      send_phase2a(*instance, /*repeated=*/true, now, effects);
    }
    intake_.resume_ticked();
    propose_all(now, effects);
    intake_.tick_gate().request_ticks(now, effects);
    if (term_.active()) heartbeats_.flush(now, effects);
  }
  // Acknowledgements name the ballot, so clients get them only after a majority has promised it.
  if (term_.active() || phase1_.is_collecting()) {
    intake_.streams().flush(term_.ballot, now, effects);
  } else if (term_.idle() && coordinator_of(term_.highest_seen) != coordinator_of(term_.ballot)) {
    intake_.streams().redirect(term_.highest_seen, effects);
  }
}

/// Proposes the values that Phase 1 has recovered, then a change of members, and then commands.
void Coordinator::propose_all(Nanos now, Effects& effects) {
  MemberChanges& changes = intake_.changes();
  const auto credit_now = [&] { return flow_.credit().below(term_.front(), changes.leaving()); };
  Instance credit = credit_now();
  while (effects.room() >= Effects::kPerStepMax) {
    const bool is_past_change = term_.next >= term_.barrier;
    if (is_past_change) break;
    const bool is_recovered = term_.next < term_.recovered_below;
    const Intake::Command* const command = is_recovered ? nullptr : intake_.next_command();
    if (is_recovered) {
      if (!flow_.allows(credit) || !propose_recovered(now, effects)) break;
      if (term_.next == term_.recovered_below) credit = credit_now();  // New values get less.
    } else if (changes.is_waiting()) {
      if (!flow_.allows(changes.allowed_below()) || !propose_change(now, effects)) break;
    } else {
      if (!command || !flow_.allows(credit) || !propose_command(*command, now, effects)) break;
    }
  }
  // A lone acceptor without a log decides a tick as it proposes it.
  if (intake_.resume_ticked() || effects.room() < Effects::kPerStepMax) timer_.schedule(now);
  flow_.end_burst(now);
}

bool Coordinator::propose_recovered(Nanos now, Effects& effects) {
  Phase1::Recovered& recovered = phase1_.recovered(term_.next);
  if (!propose(recovered.assembly.value(), recovered.assembly.bytes(), now, now, effects)) {
    return false;
  }
  recovered = {};
  return true;
}

bool Coordinator::propose_change(Nanos now, Effects& effects) {
  MemberChanges& changes = intake_.changes();
  changes.drop_abandoned(timer_.awake(now));
  if (!changes.is_waiting()) return true;
  const Slice bytes = changes.encode_next(term_.front(), pool_);
  if (!bytes) return false;
  const Value value{{kMembership, raw(term_.ballot), configuration_.epoch + 1},
                    dataplane::hash_bytes(bytes.bytes()),
                    kAllPartitions,
                    bytes.size()};
  if (!propose(value, bytes, now, now, effects)) return false;
  changes.clear();
  CHECK(term_.barrier == term_.next);
  counters_[CoordinatorCounter::kMembersChanged].add();
  return true;
}

/// Only commands wait for space in the log, because a change of members may be what frees it.
bool Coordinator::propose_command(const Intake::Command& command, Nanos now, Effects& effects) {
  const bool has_room = flow_.leaves_room(command.value);
  if (has_room) {
    resign_policy_.stop_waiting_for_space();
  } else if (resign_policy_.yields_for_space(now)) {
    resign();
    return false;
  }
  if (!has_room || !flow_.pace().allows()) {
    counters_[CoordinatorCounter::kLogPaced].add();
    timer_.schedule(now + LogPace::kAgain);
    return false;
  }
  if (!propose(command.value, command.bytes, command.received, now, effects)) return false;
  flow_.pace().spend(command.value.bytes);
  intake_.on_proposed(command, term_.next - 1);
  return true;
}

/// Gives the value the next instance. The own acceptor accepts it first.
bool Coordinator::propose(const Value& value, const Slice& bytes, Nanos received, Nanos now,
                          Effects& effects) {
  CHECK(term_.active() && term_.next - term_.decided_below < term_.proposals.size());
  const Instance instance = term_.next;
  if (!acceptor_.accept(instance, term_.ballot, value, bytes, router_.route(), now, effects)) {
    // The acceptor has no room for the value, or it has promised to another coordinator.
    observe(acceptor_.promised());
    return false;
  }
  ++term_.next;
  if (instance == term_.decided_below) retries_.restart(now);
  if (value.follows(configuration_.epoch)) term_.barrier = term_.next;
  counters_[CoordinatorCounter::kProposals].add();
  term_.proposal(instance) = {
      .value = value, .bytes = bytes, .received = received, .proposed = now};
  send_phase2a(instance, /*repeated=*/false, now, effects);
  heartbeats_.on_proposed(now);
  count_own_votes(now);
  return true;
}

/// Sends the proposal to all acceptors and learners, with the decisions so far.
void Coordinator::send_phase2a(Instance instance, bool repeated, Nanos now, Effects& effects) {
  const Term::Proposal& proposal = term_.proposal(instance);
  heartbeats_.on_sent(now);
  flow_.on_sent(proposal.value.bytes);
  Phase2A m{};
  m.instance = raw(instance);
  m.ballot = raw(term_.ballot);
  m.value = to_wire(proposal.value);
  m.decided = to_wire(term_.decided());
  m.route = router_.route().wire();
  const bool direct = repeated || !router_.may_relay(flow_.credit(), now);
  const std::uint32_t count = cut(proposal.value.bytes, fragment_bytes_, 0).count;
  for (std::uint32_t i = 0; i < count; ++i) {
    const Fragment fragment = cut(proposal.value.bytes, fragment_bytes_, i);
    m.fragment = to_wire(fragment);
    Outgoing& out = effects.send_to_all_now(MessageType::kPhase2A, m);
    out.direct = direct;
    out.attach(proposal.value, proposal.bytes, fragment);
  }
}

// --- Phase 2B: votes

void Coordinator::on_phase2b(const Received& in, Nanos now) {
  const auto& m = message<Phase2B>(in.frame);
  if (term_.active() && Ballot{m.ballot.get()} == term_.ballot) {
    for (const Phase2BEntry& entry : entries<Phase2BEntry>(m, m.count)) {
      const Instance instance{entry.instance.get()};
      const AcceptorSet votes{entry.acceptors.get()};
      router_.on_votes(instance, votes, now);
      if (instance < term_.decided_below || instance >= term_.next) {
        counters_[CoordinatorCounter::kDropStaleVote].add();
        continue;
      }
      const Value& value = term_.proposal(instance).value;
      if (value.id != from_wire(entry.value) || value.content_hash != entry.content_hash) {
        counters_[CoordinatorCounter::kDropMismatchedVote].add();
        continue;
      }
      add_votes(instance, votes, now);
    }
  }
  for (const LearnerCredit& credit : credits_of(m)) {
    flow_.on_credit(credit.learner, credit.epoch, Instance{credit.delivered_below.get()}, now);
  }
}

void Coordinator::on_durable(Nanos now, Effects& effects) {
  if (term_.active()) return count_own_votes(now);
  if (!term_.idle()) follow(phase1_.on_durable(now, effects), now, effects);
}

/// The own vote counts once the accept is durable. Accepts become durable in instance order.
void Coordinator::count_own_votes(Nanos now) {
  for (; own_next_ < term_.next && acceptor_.storage().accept_durable(own_next_); ++own_next_) {
    if (own_next_ >= term_.decided_below) add_votes(own_next_, just(term_.self), now);
  }
}

/// Decides the instance once a majority has voted. Votes are sets, so duplicates do no harm.
void Coordinator::add_votes(Instance instance, AcceptorSet votes, Nanos now) {
  DCHECK(term_.decided_below <= instance && instance < term_.next);
  Term::Proposal& proposal = term_.proposal(instance);
  if (proposal.decided) return;
  const std::uint32_t members = (1u << configuration_.acceptors.size()) - 1;
  if ((proposal.votes | votes) != proposal.votes) proposal.slowest_vote = now - proposal.proposed;
  proposal.votes = AcceptorSet{(raw(proposal.votes) | raw(votes)) & members};
  if (size(proposal.votes) < configuration_.majority()) return;

  proposal.decided = true;
  proposal.bytes.reset();
  counters_[CoordinatorCounter::kDecided].add();
  term_.quorum_time = proposal.slowest_vote;
  intake_.ordered_ns().record(static_cast<std::uint64_t>(now - proposal.received));
  resign_policy_.on_decided();
  retries_.on_decided(now - proposal.proposed);
  router_.on_decided(proposal, now);
  // Decisions are announced as one range, so this one has to wait for all earlier instances.
  if (instance != term_.decided_below) return;

  flow_.credit().on_decided(instance, timer_.awake(now));
  for (; term_.decided_below < term_.next; ++term_.decided_below) {
    const Term::Proposal& oldest = term_.proposal(term_.decided_below);
    if (!oldest.decided) break;
    acceptor_.window().note_decision(term_.decided_below, oldest.received, oldest.votes, now);
  }
  retries_.restart(now);
  acceptor_.on_decided(term_.decided(), now);
}

void Coordinator::on_reject(const Received& in, Nanos now) {
  const auto& m = message<Reject>(in.frame);
  const auto acceptor = configuration_.acceptor_index(in.sender());
  if (Ballot{m.promised.get()} > term_.ballot || m.refused != raw(term_.ballot) || !acceptor) {
    return observe(Ballot{m.promised.get()});
  }
  counters_[CoordinatorCounter::kRefused].add();
  resign_policy_.on_refusal(*acceptor, now);
}

// --- Timers

void Coordinator::tick(Nanos now, Effects& effects, bool heard) {
  if (term_.idle() || !timer_.take(now)) return;
  if (!term_.active()) follow(phase1_.tick(resign_policy_.present(), now, effects), now, effects);
  if (term_.idle()) return;
  if (!term_.active()) return timer_.schedule(phase1_.retry_at());
  if (heard) {
    flow_.release_stalled(retries_.vote_delay(), now);
    const ProposalRetries::Step step = retries_.tick(router_.route(), flow_.link(), now, effects);
    if (step == ProposalRetries::Step::kResign) return resign();
    if (step == ProposalRetries::Step::kRepeat) {
      router_.on_broken(now);
      while (const auto instance = retries_.next_repeat(flow_.link(), now, effects)) {
        send_phase2a(*instance, /*repeated=*/true, now, effects);
      }
    }
  } else {
    timer_.schedule(now);
  }
  heartbeats_.tick(flow_.link(), now, effects);
}

bool Coordinator::waits_for_disks(Nanos now) const {
  if (term_.idle() || !resign_policy_.has_writing_majority(now)) return false;
  if (!term_.active()) return !phase1_.has_majority();
  return !flow_.link().silent && (term_.decided_below < term_.next || term_.changes_members());
}

// --- The end of a term

void Coordinator::observe(Ballot ballot) {
  term_.highest_seen = std::max(term_.highest_seen, ballot);
  if (term_.idle() || ballot <= term_.ballot) return;
  counters_[CoordinatorCounter::kSteppedDown].add();
  end_term();
}

void Coordinator::resign() {
  counters_[CoordinatorCounter::kResigned].add();
  end_term();
}

void Coordinator::on_configuration(const Configuration& before, std::uint32_t self, Nanos now,
                                   Effects& effects) {
  term_.self = self;
  flow_.on_configuration(before);
  router_.on_configuration();
  intake_.on_configuration();
  if (term_.idle()) return;
  const bool has_decided_it = term_.active() && term_.decided_below == configuration_.from;
  if (has_decided_it) heartbeats_.send(/*direct=*/true, now, effects);
  const bool is_member = self < configuration_.acceptors.size();
  if (!has_decided_it || !is_member) return end_term();
  begin_phase1(now, effects);
}

void Coordinator::end_term() {
  term_.state = Term::State::kIdle;
  term_.quorum_time = 0;
  timer_.cancel();
  flow_.unblock();
  resign_policy_.stop_waiting_for_space();
  intake_.clear();
  for (Term::Proposal& proposal : term_.proposals) proposal.bytes.reset();
  phase1_.clear();
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::CoordinatorCounter, "elections_started", "elections_won", "stepped_down",
              "resigned", "refused", "proposals", "decided", "decided_by_spare",
              "decisions_piggybacked", "decisions_flushed", "heartbeats", "votes_pulled",
              "proposals_repeated", "rerouted", "window_full", "credit_blocked", "link_full",
              "log_paced", "replicas_retired", "learners_left", "learners_back", "learners_awaited",
              "learners_gone", "recovery_awaited", "values_recovered", "holes_filled",
              "values_pulled", "members_changed", "phase1_unknown", "drop_stale_vote",
              "drop_mismatched_vote", "drop_too_far_behind");
