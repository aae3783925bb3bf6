#include "consensus/acceptor/acceptor.h"

#include <algorithm>
#include <utility>

#include "consensus/membership/membership.h"
#include "dataplane/counter_names.h"
#include "dataplane/hash.h"

namespace annulus::consensus {
namespace {

/// Spares race only beside a ring of this size. A longer ring exists to keep the votes of many
/// acceptors away from the coordinator.
constexpr std::uint32_t kRacedRouteMax = 2;

/// Answers a Phase1A with the id and the ballot of every value that was accepted from its first
/// instance on. A long answer is sent in parts, which all carry the same hash of the whole.
void send_phase1b(const Acceptor::Phase1Request& request, const InstanceWindow& window,
                  const AcceptorStorage& storage, Effects& effects) {
  CHECK(storage.promise_durable());
  // The answer includes chosen values, as far as they are in memory and fit.
  const Instance end = window.accepted_below();
  const std::uint64_t room = std::min<std::uint64_t>(kUndecidedMax, raw(end));
  const Instance below =
      std::min(window.chosen_below(), std::max({request.first, window.held_from(), end - room}));
  const Instance from = std::max(request.first, below);
  std::uint32_t total = 0;
  const InstanceRange lost = storage.unknown();
  std::uint64_t hash = raw(below) ^ raw(lost.below);
  for (Instance i = from; i < end; ++i) {
    const InstanceWindow::Accepted held = window.accepted(i);
    if (held.ballot == kNoBallot) continue;
    const Phase1BEntry entry{raw(i), raw(held.ballot), to_wire(*held.value)};
    hash = dataplane::hash_bytes(std::as_bytes(std::span(&entry, 1)), hash);
    ++total;
  }
  const std::uint32_t parts = std::max(1u, (total + kPhase1BEntriesMax - 1) / kPhase1BEntriesMax);
  Instance next = from;
  for (std::uint32_t part = 0; part < parts; ++part) {
    const std::uint32_t count = std::min(total - part * kPhase1BEntriesMax, kPhase1BEntriesMax);
    Outgoing& out = effects.send_now(request.from, MessageType::kPhase1B,
                                     sizeof(Phase1B) + count * sizeof(Phase1BEntry));
    auto& reply = *reinterpret_cast<Phase1B*>(out.message());
    reply = {raw(request.ballot),
             hash,
             raw(below),
             raw(lost.from),
             raw(lost.below),
             to_wire(window.decided()),
             static_cast<std::uint16_t>(part),
             static_cast<std::uint16_t>(parts),
             static_cast<std::uint16_t>(count)};
    auto* entry = reinterpret_cast<Phase1BEntry*>(&reply + 1);
    for (std::uint32_t n = 0; n < count; ++next) {
      const InstanceWindow::Accepted held = window.accepted(next);
      if (held.ballot == kNoBallot) continue;
      entry[n++] = {raw(next), raw(held.ballot), to_wire(*held.value)};
    }
  }
}

}  // namespace

Acceptor::Acceptor(const Configuration& configuration, std::uint32_t self,
                   const AcceptorOptions& options, dataplane::BufferPool& assembly_pool)
    : configuration_(configuration), self_(self), options_(options), pool_(assembly_pool) {}

// --- Phase 1

void Acceptor::on_phase1a(const Received& in, Effects& effects) {
  const auto& m = message<Phase1A>(in.frame);
  const Ballot ballot{m.ballot.get()};
  if (m.fingerprint != fingerprint(configuration_, options_.fingerprint)) {
    counters_[AcceptorCounter::kDropFingerprint].add();
    return;
  }
  if (!promise(ballot, effects)) {
    counters_[AcceptorCounter::kDropStaleBallot].add();
    effects.send_now(in.from, MessageType::kReject, Reject{raw(promised_), m.ballot});
    return;
  }
  votes_.repeat_credits();  // The new coordinator may never have heard of a silent learner.
  unanswered_ = {in.from, ballot, Instance{m.from.get()}};
  if (!storage_.promise_durable()) return;  // on_durable() answers.
  send_phase1b(std::exchange(unanswered_, {}), window_, storage_, effects);
}

bool Acceptor::would_promise(const Phase1A& m) const {
  return m.ballot > raw(promised_) &&
         m.fingerprint == fingerprint(configuration_, options_.fingerprint);
}

bool Acceptor::promise(Ballot ballot, Effects& effects) {
  if (ballot < promised_) return false;
  raise_promise(ballot, effects);
  counters_[AcceptorCounter::kPromises].add();
  return true;
}

void Acceptor::raise_promise(Ballot ballot, Effects& effects) {
  if (ballot < promised_) return;
  promised_here_ = true;
  if (ballot == promised_) return;
  votes_.flush(effects);  // Earlier votes must not seem to follow the promise.
  promised_ = ballot;
  storage_.keep_promise(ballot, effects);
}

// --- Phase 2

void Acceptor::on_phase2a(const Received& in, Nanos now, Effects& effects) {
  const auto& m = message<Phase2A>(in.frame);
  const Ballot ballot{m.ballot.get()};
  if (ballot < promised_) {
    counters_[AcceptorCounter::kDropStaleBallot].add();
    effects.send_now(in.from, MessageType::kReject, Reject{raw(promised_), m.ballot});
    return;
  }
  const Route route(m.route);
  if (!route.fits(configuration_)) {
    counters_[AcceptorCounter::kDropMismatch].add();
    return;
  }
  raise_promise(ballot, effects);  // The acceptor may have missed the Phase1A of this ballot.
  const Value value = from_wire(m.value);
  const Instance instance{m.instance.get()};
  const bool skips_instances = instance > window_.seen_below();
  Slot* slot = repair_.admit(instance);
  if (skips_instances) repair_.watch_gap();
  if (slot != nullptr) {
    // A repeated proposal shows that the ring has failed, so the vote goes to the coordinator. A
    // proposal is no news either if its instance is chosen and held at a later ballot.
    if (slot->ballot == ballot || (slot->chosen && slot->ballot > ballot)) {
      counters_[AcceptorCounter::kPhase2ADuplicate].add();
      if (slot->ballot == ballot && m.fragment.index == 0 && vote_durable(*slot)) {
        vote(*slot, just(self_), route.coordinator(), effects);
      }
    } else {
      take_fragment(*slot, ballot, value, from_wire(m.fragment), in, route, now, effects);
    }
  }
  const bool accepted = slot != nullptr && slot->ballot == ballot;
  if (!accepted) storage_.refuse_if_full(value, ballot, promised_, route, now, effects);
  on_decided(from_wire(m.decided), now);  // A proposal also carries the latest decisions.
}

/// Adds a fragment to the value that is proposed at `ballot`. Once the value is complete, the
/// acceptor accepts it, and votes for it as soon as the accept is durable.
void Acceptor::take_fragment(Slot& slot, Ballot ballot, const Value& value,
                             const Fragment& fragment, const Received& in, const Route& route,
                             Nanos now, Effects& effects) {
  const bool is_held = slot.ballot != kNoBallot && slot.held.value() == value;
  if (slot.chosen && !is_held) {
    counters_[AcceptorCounter::kDropMismatch].add();
    return;
  }
  if (!storage_.can_keep(value)) return;
  repair_.note_fragments(fragment.count);
  if (slot.incoming_ballot != ballot) {
    slot.incoming_ballot = ballot;
    // If the value is unchanged under the new ballot, its received fragments remain valid.
    const bool is_unchanged = slot.incoming.started() && slot.incoming.value() == value;
    if (!is_unchanged) {
      slot.incoming.start(value);
      slot.pulls = 0;
    }
  }
  if (is_held && slot.in_memory()) {
    // A higher ballot repeats the value, so the acceptor already has its bytes.
    slot.incoming.set(value, slot.held.bytes());
  } else {
    const AssemblyOutcome outcome =
        slot.incoming.add(value, fragment, in.frame.payload, in.frame.header->payload_hash, pool_);
    switch (outcome) {
      case AssemblyOutcome::kComplete:
        break;
      case AssemblyOutcome::kPartial:
        slot.route = route;
        repair_.watch_gap();
        return;
      default:
        return count_drop(outcome, counters_);
    }
  }
  slot.held = std::move(slot.incoming);
  storage_.keep_accept(slot, ballot, route, now, effects);
  slot.voted_at = 0;
  if (window_.decided().covers(slot.instance, slot.ballot)) slot.chosen = true;
  if (slot.chosen) advance_chosen();
  if (vote_durable(slot)) vote_accepted(slot, effects);
}

bool Acceptor::accept(Instance instance, Ballot ballot, const Value& value, const Slice& bytes,
                      const Route& route, Nanos now, Effects& effects) {
  if (ballot < promised_ || !storage_.can_keep(value)) return false;
  raise_promise(ballot, effects);
  Slot* slot = repair_.admit(instance);
  if (slot == nullptr) return false;
  if (slot->chosen && slot->held.value() != value) {
    counters_[AcceptorCounter::kDropMismatch].add();
    return false;
  }
  if (slot->chosen && slot->ballot > ballot) return true;
  slot->held.set(value, bytes);
  storage_.keep_accept(*slot, ballot, route, now, effects);
  return true;
}

/// Votes for the value in the slot, which is durable. The ring's first member starts the votes, and
/// a later one forwards them if they are here already. A spare votes now or sets its timer.
void Acceptor::vote_accepted(Slot& slot, Effects& effects) {
  if (slot.ballot != promised_) return;  // It keeps a decided value without a vote.
  const Route& route = slot.route;
  if (route.size() == 0) return;
  const auto successor = route.successor(self_);
  if (route.first(self_) && successor) {
    counters_[AcceptorCounter::kVotesStarted].add();
    vote(slot, just(self_), *successor, effects);
  } else if (slot.votes_match() && successor) {
    counters_[AcceptorCounter::kParkedReleased].add();
    vote(slot, slot.votes | just(self_), *successor, effects);
  } else if (!route.contains(self_) && options_.races && route.size() <= kRacedRouteMax) {
    slot.voted_at = slot.accepted_at;
    counters_[AcceptorCounter::kRacingVotes].add();
    vote(slot, just(self_), route.coordinator(), effects);
  } else if (!route.contains(self_)) {
    // The coordinator knows that a relayed proposal came round only if every acceptor votes.
    if (configuration_.dissemination == Dissemination::kRing) {
      vote(slot, just(self_), route.coordinator(), effects);
    }
    alarm_.schedule(slot.accepted_at + votes_.ring_delay().p99());
  }
}

void Acceptor::on_phase2b(const Received& in, Nanos now, Effects& effects) {
  const auto& m = message<Phase2B>(in.frame);
  const Ballot ballot{m.ballot.get()};
  if (ballot < promised_) {
    counters_[AcceptorCounter::kDropStaleBallot].add();
    return;
  }
  const auto sender = configuration_.acceptor_index(in.sender());
  if (!sender) {
    counters_[AcceptorCounter::kDropUnknownPeer].add();
    return;
  }
  promised_here_ |= ballot == promised_ && m.count > 0;
  for (const Phase2BEntry& entry : entries<Phase2BEntry>(m, m.count)) {
    take_votes(entry, ballot, *sender, effects);
  }
  for (const LearnerCredit& credit : credits_of(m)) votes_.on_credit(credit, now);
}

/// Takes the votes of the ring's earlier members, and forwards them with its own. They are parked
/// if the value is not here yet.
void Acceptor::take_votes(const Phase2BEntry& entry, Ballot ballot, std::uint32_t sender,
                          Effects& effects) {
  Slot* slot = repair_.admit(Instance{entry.instance.get()});
  if (slot == nullptr || ballot < slot->votes_ballot) return;
  const ValueId id = from_wire(entry.value);
  const bool held = slot->ballot == ballot;
  const bool same = slot->votes_ballot == ballot && slot->votes_id == id &&
                    slot->votes_hash == entry.content_hash;
  // Votes add up only if they are all for the same value.
  if (held ? slot->held.value().id != id || slot->held.value().content_hash != entry.content_hash
           : slot->votes_ballot == ballot && !same) {
    counters_[AcceptorCounter::kDropMismatch].add();
    return;
  }
  const AcceptorSet votes{entry.acceptors.get()};
  slot->votes = same ? slot->votes | votes : votes;
  slot->votes_ballot = ballot;
  slot->votes_id = id;
  slot->votes_hash = entry.content_hash;
  slot->votes_from = sender;
  if (!held) {
    counters_[AcceptorCounter::kVotesParked].add();
    return repair_.watch_gap();
  }
  if (slot->ballot != promised_) return;  // It keeps a decided value without a vote.
  if (!vote_durable(*slot)) return;       // on_durable() forwards the votes.
  if (const auto successor = slot->route.successor(self_)) {
    counters_[AcceptorCounter::kVotesForwarded].add();
    vote(*slot, slot->votes | just(self_), *successor, effects);
  }
}

void Acceptor::vote(const Slot& slot, AcceptorSet votes, std::uint32_t to, Effects& effects) {
  // Instances of an earlier configuration are decided. An acceptor that is not settled is sent
  // their values, possibly at the ballot that it has promised, and must not vote for them.
  if (to == self_ || slot.instance < configuration_.from) return;
  if (!storage_.may_take_part()) return;
  if (!promised_here_) return;  // The ballot belongs to an earlier configuration.
  votes_.add(slot.ballot, to, effects) = {raw(slot.instance), to_wire(slot.held.value().id),
                                          slot.held.value().content_hash, raw(votes)};
}

/// A vote says that the value was accepted, and that nothing at a lower ballot will be. The
/// promise is logged after the accept if a decided value arrived before its ballot was promised.
bool Acceptor::vote_durable(const Slot& slot) const {
  return storage_.writes().is_durable(slot.number) &&
         (storage_.promise_durable() || slot.ballot != promised_);
}

/// A spare votes for an instance that stays undecided for longer than the ring usually takes.
void Acceptor::vote_if_late(Slot& slot, Nanos now, Effects& effects) {
  if (slot.chosen || slot.ballot == kNoBallot || slot.ballot != promised_) return;
  if (slot.voted_at != 0) return;  // If that vote is lost, the coordinator asks again.
  if (slot.instance < configuration_.from) return;  // Earlier members have decided it.
  if (slot.route.size() == 0 || slot.route.contains(self_)) return;
  if (!storage_.writes().is_durable(slot.number)) return;  // on_durable() will set the alarm.
  const Nanos late = votes_.ring_delay().p99();
  if (!vote_durable(slot)) return alarm_.schedule(now + late);
  const Nanos due = slot.accepted_at + late;
  if (due > now) return alarm_.schedule(due);
  slot.voted_at = now;
  counters_[AcceptorCounter::kSpareVotes].add();
  vote(slot, just(self_), slot.route.coordinator(), effects);
}

void Acceptor::flush(Effects& effects) {
  votes_.flush(effects);
  // Votes carry the learners' progress, which is the coordinator's credit. A coordinator that waits
  // for credit proposes nothing to vote on, so the credit is then sent alone.
  if (!votes_.credits_changed() || promised_ == kNoBallot || !storage_.promise_durable()) return;
  votes_.send_credits(promised_, self_, effects);
}

void Acceptor::on_durable(const LogProgress& progress, Nanos now, Effects& effects) {
  WriteTracker& writes = storage_.writes();
  writes.on_progress(progress);
  if (unanswered_.ballot != kNoBallot && storage_.promise_durable()) {
    const Phase1Request request = std::exchange(unanswered_, {});
    // If a higher ballot was promised meanwhile, the coordinator is rejected when it asks again.
    if (request.ballot == promised_) send_phase1b(request, window_, storage_, effects);
  }
  while (const WriteTracker::Accept* const accept = writes.durable_accept()) {
    if (effects.room() < Effects::kPerStepMax) break;
    Slot& slot = window_.slot(accept->instance);
    // If the slot has accepted again at a higher ballot, that accept is later in the queue.
    if (slot.instance == accept->instance && slot.number == accept->number) {
      if (!vote_durable(slot)) break;
      counters_[AcceptorCounter::kVotesAfterWrite].add();
      slot.durable_at = now;
      vote_accepted(slot, effects);
    }
    writes.pop_accept();
  }
  storage_.keep_chosen(progress, promised_, effects);
}

// --- Decisions

/// `decided` says that a range of instances was decided at one ballot. It names no values, so it
/// makes only those values chosen that were accepted at this same ballot (T6).
void Acceptor::on_decided(const Decided& decided, Nanos now) {
  const Decided& known = window_.decided();
  const bool same = decided.ballot == known.ballot;
  if (decided.ballot < known.ballot || (same && decided.below <= known.below)) return;
  const Instance from = same ? std::max(known.below, decided.from) : decided.from;
  if (!same) repair_.on_new_term(decided.from, now);
  window_.set_decided(decided);
  const Instance end = std::min(decided.below, window_.accepted_below());
  for (Instance i = std::max(from, window_.chosen_below()); i < end; ++i) {
    Slot& slot = window_.slot(i);
    if (slot.instance != i || slot.chosen) continue;
    const bool holds_decided_value = slot.ballot == decided.ballot;
    if (!holds_decided_value) continue;
    slot.chosen = true;
    if (slot.voted_at == 0) votes_.ring_delay().record(now - slot.accepted_at);
    if (slot.voted_at > slot.accepted_at) votes_.ring_delay().record_late();
  }
  advance_chosen();
}

void Acceptor::advance_chosen() {
  storage_.advance_chosen();
  repair_.watch_decided();
}

// --- Promises and votes after a loss

void Acceptor::tick(Nanos now, Effects& effects) {
  if (!alarm_.take(now)) return;
  const AcceptorRepair::Asker asker{self_, promised_};
  const std::optional<Instance> end = repair_.begin_tick(asker, now, effects);
  if (!end) return;
  for (Instance i = window_.chosen_below(); i < *end; ++i) {
    if (effects.room() < Effects::kPerStepMax) {
      alarm_.schedule(now);
      break;
    }
    // An instance without a slot was lost, and nobody will send it again unless asked.
    Slot* slot = window_.slot(i).instance == i ? &window_.slot(i) : repair_.admit(i);
    if (slot == nullptr) {
      alarm_.schedule(now + kMillisecond);  // Its slot holds an accept that is not durable yet.
      continue;
    }
    repair_.pull_if_missing(*slot, asker, now, effects);
    vote_if_late(*slot, now, effects);
  }
  votes_.flush(effects);
}

void Acceptor::on_pull(const Received& in, Effects& effects, Instance kept_from) {
  const auto resend_vote = [&](Instance instance) {
    const auto asker = configuration_.acceptor_index(in.sender());
    if (!asker) return counters_[AcceptorCounter::kDropUnknownPeer].add();
    const Ballot ballot{message<Pull>(in.frame).ballot.get()};
    const Slot& slot = window_.slot(instance);
    if (slot.instance != instance || slot.ballot != ballot || ballot != promised_) return;
    promised_here_ |= in.frame.header->config_epoch == configuration_.epoch;
    if (!vote_durable(slot)) return;
    counters_[AcceptorCounter::kVoteResent].add();
    vote(slot, slot.votes_match() ? slot.votes | just(self_) : just(self_), *asker, effects);
  };
  repair_.on_pull(in, kept_from, effects, resend_vote);
}

void Acceptor::on_value(const Received& in, Nanos now, Effects& effects) {
  if (repair_.take_lost_value(in, effects)) return;
  const auto& m = message<ValueMessage>(in.frame);
  const Ballot ballot{m.ballot.get()};
  Slot* slot = repair_.admit(Instance{m.instance.get()});
  if (slot == nullptr) return;
  repair_.on_answer(now);
  const Value value = from_wire(m.value);
  const bool chosen = m.chosen == 1;
  // The sender may have accepted the value under an earlier configuration. This acceptor votes for
  // it only if it knows that the ballot belongs to the present one.
  const bool is_present = ballot == promised_ ? promised_here_ : slot->votes_ballot == ballot;
  const bool may_vote = !chosen && ballot >= promised_ && is_present && storage_.may_take_part() &&
                        shares_epoch(in, configuration_);
  if (!chosen && !may_vote) {
    slot->answer_useless = true;
    alarm_.schedule(now);
  }
  if (slot->ballot >= ballot) {
    // At a higher ballot only the decided value can have been proposed again.
    if (chosen && slot->held.value() == value) slot->chosen = true;
  } else if (!slot->chosen && (may_vote || chosen)) {
    // A pulled value stands for the Phase2A that was lost. A decided one may be stored whatever was
    // promised, since no other value can be chosen there. It raises no promise, because the sender
    // may have it from the members of a later configuration.
    if (may_vote) raise_promise(ballot, effects);
    const Route route =
        slot->incoming_ballot == ballot ? slot->route : default_route(configuration_, ballot);
    take_fragment(*slot, ballot, value, from_wire(m.fragment), in, route, now, effects);
    if (slot->ballot == ballot && chosen) slot->chosen = true;
    if (slot->ballot == ballot) alarm_.schedule(now);  // There is room to ask for more.
  }
  on_decided(from_wire(m.decided), now);
  advance_chosen();
}

// --- Starts and changes of members

void Acceptor::restore(const RecoveredAcceptor& recovered) {
  CHECK(promised_ == kNoBallot);
  promised_ = recovered.promised;
  repair_.on_restored(storage_.restore(recovered));
}

void Acceptor::renew_promise(Ballot ballot, Effects& effects) {
  if (ballot <= promised_) return;
  raise_promise(ballot, effects);
  promised_here_ = false;  // The ballot may belong to an earlier configuration.
}

void Acceptor::begin(Nanos now) {
  CHECK(promised_ == kNoBallot && window_.seen_below() == kFirstInstance);
  window_.begin_at(configuration_.base);
  repair_.on_admitted(now);
}

/// The promise stays, but no vote or answer of the old configuration is sent any more.
void Acceptor::on_configuration(const Configuration& before, std::uint32_t self, Nanos now) {
  CHECK(self < kAcceptorsMax);
  self_ = self;
  promised_here_ = false;
  unanswered_ = {};
  votes_.drop_votes();
  storage_.writes().drop_accepts();
  window_.forget_votes();
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    if (i < before.learners.size() && before.learners[i].id == configuration_.learners[i].id)
      continue;
    votes_.forget_learner(i);
    storage_.retention().forget_learner(i);
  }
  advance_chosen();
  storage_.on_configuration(now);
  alarm_.schedule(now);
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::AcceptorCounter, "phase2a_accepted", "phase2a_duplicate", "votes_started",
              "votes_forwarded", "votes_parked", "parked_released", "spare_votes", "racing_votes",
              "vote_resent", "values_pulled", "fragments_pulled", "pulled_values_sent",
              "decisions_sent", "trimmed_answers", "shed", "drop_stale_ballot", "drop_behind_log",
              "drop_beyond_log", "drop_no_memory", "drop_bad_content", "drop_mismatch",
              "drop_unknown_peer", "drop_fingerprint", "promises", "votes_after_write",
              "values_from_log", "values_mended", "drop_log_busy", "drop_log_full", "index_answers",
              "index_withheld");
