#include "consensus/acceptor/acceptor.h"

#include <bit>
#include <utility>

#include "consensus/membership/membership.h"
#include "dataplane/counter_names.h"
#include "dataplane/hash.h"

namespace annulus::consensus {
namespace {

/// A coordinator repeats a refused proposal many times, and is answered only this often.
constexpr Nanos kRefuseAgain = 10 * kMillisecond;
/// A change of members holds up the clients' values. They get the coordinator's port for this long,
/// before a new member's backlog competes with them.
constexpr Nanos kQuietAfterJoin = 10 * kMillisecond;
/// So few values hold nobody up, and the cluster lacks the new member's vote until it has them.
constexpr std::uint64_t kQuickBacklogMax = 64;
/// A longer ring exists to spare the coordinator the votes of many acceptors.
constexpr std::uint32_t kRacedRouteMax = 2;
constexpr std::uint32_t kNearlyFull = 95;  // percent of a log

}  // namespace

Acceptor::Acceptor(const Configuration& configuration, std::uint32_t self,
                   const AcceptorOptions& options, dataplane::BufferPool& assembly_pool)
    : configuration_(configuration),
      self_(self),
      options_(options),
      pool_(assembly_pool),
      window_(configuration, options, counters_),
      ring_delay_(kMillisecond, options.ring_late_floor, options.ring_late_ceiling),
      writes_(options.durable ? options.retain : 0) {}

void Acceptor::restore(const RecoveredAcceptor& recovered) {
  CHECK(options_.durable && writes_.last() == 0 && promised_ == kNoBallot);
  promised_ = recovered.promised;
  chosen_kept_ = recovered.chosen_below;
  const std::optional<InstanceRange> relearn = log_repair_.restore(recovered);
  window_.restore(recovered, relearn, pool_);
  // It pulls what it lacks at once, because no other node may have anything to send.
  overdue_.raise(std::max(window_.seen_below(), known_decided()));
  if (relearn || log_repair_.has_queued() || chosen_below() < known_decided()) schedule(0);
}

void Acceptor::begin(Nanos now) {
  CHECK(promised_ == kNoBallot && window_.seen_below() == kFirstInstance);
  window_.begin_at(configuration_.base);
  overdue_.raise(configuration_.from);
  if (configuration_.from > configuration_.base + kQuickBacklogMax)
    fetches_from_ = now + kQuietAfterJoin;
  schedule(now);
}

// --- Phase 1

void Acceptor::raise_promise(Ballot ballot, Effects& effects) {
  if (ballot < promised_) return;
  promised_here_ = true;
  if (ballot == promised_) return;
  votes_.flush(effects);  // Earlier votes must not seem to follow the promise.
  promised_ = ballot;
  if (!options_.durable) return;
  if (DEFECT(kPromiseNotKept)) return;
  // An acceptor that has taken part must still be settled after a restart.
  const Instance known = settled() ? configuration_.from : kFirstInstance;
  effects.keep({.number = writes_.add_promise(), .ballot = ballot, .chosen_below = known});
}

bool Acceptor::promise(Ballot ballot, Effects& effects) {
  if (ballot < promised_) return false;
  raise_promise(ballot, effects);
  counters_[AcceptorCounter::kPromises].add();
  return true;
}

bool Acceptor::would_promise(const Phase1A& m) const {
  return m.ballot > raw(promised_) &&
         m.fingerprint == fingerprint(configuration_, options_.fingerprint);
}

void Acceptor::on_phase1a(const Received& in, Effects& effects) {
  const auto& m = message<Phase1A>(in.frame);
  const Ballot ballot{m.ballot.get()};
  bool same = m.fingerprint == fingerprint(configuration_, options_.fingerprint);
  if (DEFECT(kOtherEpochVotes)) same = true;
  if (!same) {
    counters_[AcceptorCounter::kDropFingerprint].add();
    return;
  }
  if (!promise(ballot, effects)) {
    counters_[AcceptorCounter::kDropStaleBallot].add();
    effects.send_now(in.from, MessageType::kReject, Reject{raw(promised_), m.ballot});
    return;
  }
  votes_.repeat_credits();  // The new coordinator may never have heard of a silent learner.
  answer_ = {in.from, ballot, Instance{m.from.get()}};
  if (promise_durable()) answer_phase1a(effects);
}

void Acceptor::answer_phase1a(Effects& effects) {
  const Answer asked = std::exchange(answer_, {});
  if (asked.ballot != promised_) return;  // The coordinator is rejected when it asks again.
  CHECK(promise_durable());
  // The answer includes chosen values, as far as they are in memory and fit.
  const std::uint64_t room = std::min<std::uint64_t>(kUndecidedMax, raw(accepted_below()));
  const Instance below = std::min(
      chosen_below(), std::max({asked.from, window_.held_from(), accepted_below() - room}));
  const Instance from = std::max(asked.from, below);
  std::uint32_t total = 0;
  InstanceRange lost = unknown();
  if (DEFECT(kDamageDenied)) lost = {};
  std::uint64_t answer = raw(below) ^ raw(lost.below);
  for (Instance i = from; i < accepted_below(); ++i) {
    const Accepted held = accepted(i);
    if (held.ballot == kNoBallot) continue;
    const Phase1BEntry entry{raw(i), raw(held.ballot), to_wire(*held.value)};
    answer = dataplane::hash_bytes(std::as_bytes(std::span(&entry, 1)), answer);
    ++total;
  }
  if (DEFECT(kPhase1ForgetsAccepted)) total = 0;
  const std::uint32_t parts = std::max(1u, (total + kPhase1BEntriesMax - 1) / kPhase1BEntriesMax);
  Instance next = from;
  for (std::uint32_t part = 0; part < parts; ++part) {
    const std::uint32_t count = std::min(total - part * kPhase1BEntriesMax, kPhase1BEntriesMax);
    Outgoing& out = effects.send_now(asked.to, MessageType::kPhase1B,
                                     sizeof(Phase1B) + count * sizeof(Phase1BEntry));
    auto& reply = *reinterpret_cast<Phase1B*>(out.message());
    reply = {raw(asked.ballot),
             answer,
             raw(below),
             raw(lost.from),
             raw(lost.below),
             to_wire(decided_),
             static_cast<std::uint16_t>(part),
             static_cast<std::uint16_t>(parts),
             static_cast<std::uint16_t>(count)};
    auto* entry = reinterpret_cast<Phase1BEntry*>(&reply + 1);
    for (std::uint32_t n = 0; n < count; ++next) {
      const Accepted held = accepted(next);
      if (held.ballot == kNoBallot) continue;
      entry[n++] = {raw(next), raw(held.ballot), to_wire(*held.value)};
    }
  }
}

// --- Phase 2

Acceptor::Slot* Acceptor::admit(Instance instance) {
  Slot* const slot = window_.admit(instance, writes_.durable());
  // The link has delivered the frame of an instance that is too far ahead, and will not repeat it.
  if (slot == nullptr && instance >= chosen_below() + kUndecidedMax) overdue_.raise(instance + 1);
  return slot;
}

void Acceptor::on_phase2a(const Received& in, Nanos now, Effects& effects) {
  const auto& m = message<Phase2A>(in.frame);
  const Ballot ballot{m.ballot.get()};
  bool breaks_promise = ballot < promised_;
  if (DEFECT(kAcceptorForgetsPromise)) breaks_promise = false;
  if (breaks_promise) {
    counters_[AcceptorCounter::kDropStaleBallot].add();
    effects.send_now(in.from, MessageType::kReject, Reject{raw(promised_), m.ballot});
    return;
  }
  const Route route(m.route);
  if (!route.fits(configuration_)) {
    counters_[AcceptorCounter::kDropMismatch].add();
    return;
  }
  raise_promise(ballot, effects);
  const Value value = from_wire(m.value);
  const Instance instance{m.instance.get()};
  const bool gap = instance > window_.seen_below();
  Slot* slot = admit(instance);
  if (gap) schedule(overdue_.next_tick());
  if (slot != nullptr) {
    // A chosen value may be held at a later ballot.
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
  if (!accepted && options_.durable && !writes_.has_space(value)) {
    refuse(ballot, route, now, effects);
  }
  on_decided(from_wire(m.decided), now);
}

void Acceptor::take_fragment(Slot& slot, Ballot ballot, const Value& value,
                             const Fragment& fragment, const Received& in, const Route& route,
                             Nanos now, Effects& effects) {
  const bool same = slot.ballot != kNoBallot && slot.held.value() == value;
  if (slot.chosen && !same) {
    counters_[AcceptorCounter::kDropMismatch].add();
    return;
  }
  if (!log_takes(value)) return;
  fragments_usual_ = std::max<std::uint32_t>(fragment.count, 1);
  if (slot.incoming_ballot != ballot) {
    slot.incoming_ballot = ballot;
    // If the value is unchanged under the new ballot, its received fragments remain valid.
    bool is_unchanged = slot.incoming.started() && slot.incoming.value() == value;
    if (DEFECT(kFragmentOfAnyValue)) is_unchanged = slot.incoming.started();
    if (!is_unchanged) {
      slot.incoming.start(value);
      slot.pulls = 0;
    }
  }
  if (same && slot.in_memory()) {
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
        schedule(overdue_.next_tick());
        if (DEFECT(kAcceptorVotesWithoutValue)) break;
        return;
      default:
        return count_drop(outcome, counters_);
    }
  }
  slot.held = std::move(slot.incoming);
  record_accept(slot, ballot, route, now, effects);
  slot.voted_at = 0;
  if (decided_.covers(slot.instance, slot.ballot)) slot.chosen = true;
  if (slot.chosen) advance_chosen();
  if (DEFECT(kVoteBeforeWrite)) return vote_accepted(slot, effects);
  if (vote_durable(slot)) vote_accepted(slot, effects);
}

bool Acceptor::accept(Instance instance, Ballot ballot, const Value& value, const Slice& bytes,
                      const Route& route, Nanos now, Effects& effects) {
  if (ballot < promised_ || !log_takes(value)) return false;
  raise_promise(ballot, effects);
  Slot* slot = admit(instance);
  if (slot == nullptr) return false;
  if (slot->chosen && slot->held.value() != value) {
    counters_[AcceptorCounter::kDropMismatch].add();
    return false;
  }
  if (slot->chosen && slot->ballot > ballot) return true;
  slot->held.set(value, bytes);
  record_accept(*slot, ballot, route, now, effects);
  return true;
}

/// Accepts the value in `slot.held`, and gives it to the log.
void Acceptor::record_accept(Slot& slot, Ballot ballot, const Route& route, Nanos now,
                             Effects& effects) {
  DCHECK(slot.instance < chosen_below() + kUndecidedMax);
  counters_[AcceptorCounter::kPhase2AAccepted].add();
  slot.incoming.reset();
  slot.incoming_ballot = kNoBallot;
  slot.ballot = ballot;
  slot.route = route;
  slot.pulls = 0;
  slot.accepted_at = now;
  window_.note_accepted(slot);
  if (!options_.durable) return;
  const Value& value = slot.held.value();
  slot.number = writes_.add_accept(slot.instance, value);
  effects.keep({slot.number, slot.instance, ballot, chosen_below(), value, slot.held.bytes()});
}

/// Votes for the value in the slot, which is durable.
void Acceptor::vote_accepted(Slot& slot, Effects& effects) {
  if (slot.ballot != promised_) return;  // a decided value, kept but not voted for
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
    schedule(slot.accepted_at + ring_delay_.p99());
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

void Acceptor::take_votes(const Phase2BEntry& entry, Ballot ballot, std::uint32_t sender,
                          Effects& effects) {
  Slot* slot = admit(Instance{entry.instance.get()});
  if (slot == nullptr || ballot < slot->votes_ballot) return;
  const ValueId id = from_wire(entry.value);
  const bool held = slot->ballot == ballot;
  const bool same = slot->votes_ballot == ballot && slot->votes_id == id &&
                    slot->votes_hash == entry.content_hash;
  // Forward only what is held itself, and only for the very same value.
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
    return schedule(overdue_.next_tick());
  }
  if (slot->ballot != promised_) return;  // a decided value, kept but not voted for
  bool is_durable = vote_durable(*slot);
  if (DEFECT(kVoteBeforeWrite)) is_durable = true;
  if (!is_durable) return;  // on_durable() forwards them
  if (const auto successor = slot->route.successor(self_)) {
    counters_[AcceptorCounter::kVotesForwarded].add();
    vote(*slot, slot->votes | just(self_), *successor, effects);
  }
}

void Acceptor::vote(const Slot& slot, AcceptorSet votes, std::uint32_t to, Effects& effects) {
  // Instances of an earlier configuration are decided. An acceptor that is not settled is sent
  // their values, possibly at the ballot that it has promised, and must not vote for them.
  if (to == self_ || slot.instance < configuration_.from) return;
  if (!may_take_part()) return;
  if (!promised_here_) return;  // accepted among earlier members, and not proposed among these
  votes_.add(slot.ballot, to, effects) = {raw(slot.instance), to_wire(slot.held.value().id),
                                          slot.held.value().content_hash, raw(votes)};
}

void Acceptor::vote_if_late(Slot& slot, Nanos now, Effects& effects) {
  if (slot.chosen || slot.ballot == kNoBallot || slot.ballot != promised_) return;
  if (slot.voted_at != 0) return;  // If that vote is lost, the coordinator asks again.
  if (slot.instance < configuration_.from) return;  // decided, under earlier members
  if (slot.route.size() == 0 || slot.route.contains(self_)) return;
  if (!writes_.is_durable(slot.number)) return;  // its vote will be cast, and awaited, from then on
  const Nanos late = ring_delay_.p99();
  if (!vote_durable(slot)) return schedule(now + late);
  const Nanos due = slot.accepted_at + late;
  if (due > now) {
    schedule(due);
    return;
  }
  slot.voted_at = now;
  counters_[AcceptorCounter::kSpareVotes].add();
  vote(slot, just(self_), slot.route.coordinator(), effects);
}

void Acceptor::flush(Effects& effects) {
  votes_.flush(effects);
  // Credits travel with votes, but a coordinator that waits for credit proposes nothing to vote on.
  if (!votes_.credits_changed() || promised_ == kNoBallot || !promise_durable()) return;
  votes_.send_credits(promised_, self_, effects);
}

// --- Decisions

void Acceptor::on_decided(const Decided& decided, Nanos now) {
  if (decided.ballot < decided_.ballot ||
      (decided.ballot == decided_.ballot && decided.below <= decided_.below)) {
    return;
  }
  const bool same = decided.ballot == decided_.ballot;
  const Instance from = same ? std::max(decided_.below, decided.from) : decided.from;
  if (!same) {
    overdue_.raise(decided.from);  // No link repairs what an earlier coordinator sent.
    schedule(now);
  }
  decided_ = decided;
  for (Instance i = std::max(from, chosen_below()); i < decided.below && i < accepted_below();
       ++i) {
    Slot& slot = window_.slot(i);
    if (slot.instance != i || slot.chosen) continue;
    bool holds_decided_value = slot.ballot == decided.ballot;
    if (DEFECT(kDecisionAcrossBallots)) holds_decided_value = true;
    if (!holds_decided_value) continue;
    slot.chosen = true;
    if (slot.voted_at == 0) ring_delay_.record(now - slot.accepted_at);
    if (slot.voted_at > slot.accepted_at) ring_delay_.record_late();
  }
  advance_chosen();
}

void Acceptor::advance_chosen() {
  const bool knew = chosen_below() >= configuration_.from;
  window_.advance_chosen(writes_.durable());
  if (!knew && chosen_below() >= configuration_.from) settled_at_ = writes_.last();
  if (chosen_below() < known_decided()) schedule(overdue_.next_tick());
}

// --- The log

/// Tells the coordinator that the log is full. The message reveals the promise, so that must be
/// durable.
void Acceptor::refuse(Ballot ballot, const Route& route, Nanos now, Effects& effects) {
  if (now < refuse_at_ || !promise_durable()) return;
  refuse_at_ = now + kRefuseAgain;
  effects.send_now(configuration_.acceptors[route.coordinator()].endpoint, MessageType::kReject,
                   Reject{raw(promised_), raw(ballot)});
}

bool Acceptor::log_takes(const Value& value) {
  if (!options_.durable) return true;
  if (!writes_.has_space(value)) {
    counters_[AcceptorCounter::kDropLogFull].add();
    return false;
  }
  if (writes_.busy()) {
    counters_[AcceptorCounter::kDropLogBusy].add();
    return false;
  }
  return true;
}

void Acceptor::on_durable(const LogProgress& progress, Nanos now, Effects& effects) {
  writes_.on_progress(progress);
  if (answer_.ballot != kNoBallot && promise_durable()) answer_phase1a(effects);
  while (const WriteTracker::Accept* const accept = writes_.durable_accept()) {
    if (effects.room() < Effects::kPerStepMax) break;
    Slot& slot = window_.slot(accept->instance);
    // If the slot has accepted again at a higher ballot, that accept is later in the queue.
    if (slot.instance == accept->instance && slot.number == accept->number) {
      if (!vote_durable(slot)) break;
      counters_[AcceptorCounter::kVotesAfterWrite].add();
      slot.durable_at = now;
      vote_accepted(slot, effects);
    }
    writes_.pop_accept();
  }
  const bool full =
      progress.full >= kNearlyFull || progress.space < 2 * log_reserve(pool_.capacity());
  if (full) keep_chosen(effects);
}

/// A log learns what is chosen with the next accept, and a full log gets none. Its last values
/// would be proposed and logged again after each restart, until the reserve is gone. So a promise,
/// which takes no space, carries the news.
void Acceptor::keep_chosen(Effects& effects) {
  if (chosen_kept_ >= chosen_below() || promised_ == kNoBallot) return;
  if (!writes_.is_durable(writes_.last()) || effects.room() < Effects::kPerStepMax) return;
  chosen_kept_ = chosen_below();
  effects.keep({.number = writes_.add(), .ballot = promised_, .chosen_below = chosen_below()});
}

void Acceptor::on_read(const LogValue& read, Effects& effects) {
  const Instance instance = read.wanted.instance;
  if (read.ballot == kNoBallot) {
    if (instance >= trimmed_below() && log_repair_.add(instance)) schedule(0);
    return;
  }
  counters_[AcceptorCounter::kValuesFromLog].add();
  send_value(read.wanted.to, instance, read.ballot, instance < chosen_below(), read.value,
             read.bytes, read.wanted.fragments, effects);
}

/// Takes a fragment of a value that the log has lost. Returns false if it is of another instance.
bool Acceptor::take_lost_value(Instance instance, const Received& in, Effects& effects) {
  const Slot& held = window_.slot(instance);
  if (instance >= window_.held_from() && (held.instance != instance || held.in_memory())) {
    return false;
  }
  LogRepair::Fetch* const fetch = log_repair_.find(instance);
  if (fetch == nullptr) return false;
  const auto& m = message<ValueMessage>(in.frame);
  const Value value = from_wire(m.value);
  if (m.chosen != 1 || !log_takes(value)) return true;
  if (!fetch->assembly.started() || fetch->assembly.value() != value) fetch->assembly.start(value);
  if (fetch->assembly.add(value, from_wire(m.fragment), in.frame.payload,
                          in.frame.header->payload_hash, pool_) != AssemblyOutcome::kComplete) {
    return true;
  }
  counters_[AcceptorCounter::kValuesMended].add();
  effects.keep({writes_.add_value(value), instance, Ballot{m.ballot.get()}, chosen_below(), value,
                fetch->assembly.bytes()});
  *fetch = {};
  schedule(0);
  return true;
}

/// It tries to trim even if the report is no news. It may have learned only now that those
/// instances are chosen, and while the log is full no replica may ever report more.
void Acceptor::on_held(std::uint32_t learner, std::uint64_t epoch, Instance below, Nanos now) {
  if (!options_.durable) return;
  retention_.on_held(learner, epoch, below, now);
  trim_log(now);
}

void Acceptor::trim_log(Nanos now) {
  const Instance below = retention_.trim_limit(now);
  if (below <= trimmed_below()) return;
  window_.trim(below);
  log_repair_.forget_below(below);
}

// --- Repair of lost messages

/// It does not wait for the log, because the value stands for its proposal or its decision, and not
/// for a vote of this acceptor.
void Acceptor::send_value(const Endpoint& to, Instance instance, Ballot ballot, bool chosen,
                          const Value& value, const Slice& bytes, std::uint64_t fragments,
                          Effects& effects) {
  ValueMessage m{.instance = raw(instance),
                 .ballot = raw(ballot),
                 .value = to_wire(value),
                 .decided = to_wire(decided_),
                 .chosen = chosen};
  const std::uint32_t count = cut(value.bytes, options_.fragment_bytes, 0).count;
  for (std::uint32_t i = 0; i < count; ++i) {
    if ((fragments >> i & 1) == 0) continue;
    const Fragment fragment = cut(value.bytes, options_.fragment_bytes, i);
    m.fragment = to_wire(fragment);
    effects.send_now(to, MessageType::kValue, m).attach(value, bytes, fragment);
    counters_[AcceptorCounter::kPulledValuesSent].add();
  }
}

void Acceptor::on_pull(const Received& in, Effects& effects, Instance kept_from) {
  const auto& m = message<Pull>(in.frame);
  const auto kind = static_cast<PullKind>(m.kind);
  if (kind == PullKind::kDecision) {
    counters_[AcceptorCounter::kDecisionsSent].add();
    effects.send_now(in.from, MessageType::kDecision, Decision{to_wire(decided_), 0u});
    return;
  }
  bool told_trimmed = false;
  for (const PullEntry& entry : entries<PullEntry>(m, m.count)) {
    if (effects.room() < kFragmentsMax + 2) break;  // the rest will be asked for again
    const Instance instance{entry.instance.get()};
    if (instance < std::min(kept_from, trimmed_below())) {
      if (!told_trimmed) {
        counters_[AcceptorCounter::kTrimmedAnswers].add();
        effects.send_now(in.from, MessageType::kTrimmed, Trimmed{raw(trimmed_below())});
      }
      told_trimmed = true;
      continue;
    }
    if (kind == PullKind::kVote) {
      resend_vote(in, instance, Ballot{m.ballot.get()}, effects);
      continue;
    }
    const Slot& slot = window_.slot(instance);
    const bool held = slot.has_accepted(instance);
    if (held && slot.in_memory()) {
      send_value(in.from, instance, slot.ballot, slot.chosen, slot.held.value(), slot.held.bytes(),
                 entry.fragments, effects);
    } else if (options_.durable && (held || instance < window_.held_from())) {
      effects.read({instance, entry.fragments, in.from});
    }
  }
}

void Acceptor::resend_vote(const Received& in, Instance instance, Ballot ballot, Effects& effects) {
  const auto asker = configuration_.acceptor_index(in.sender());
  if (!asker) {
    counters_[AcceptorCounter::kDropUnknownPeer].add();
    return;
  }
  const Slot& slot = window_.slot(instance);
  if (slot.instance != instance || slot.ballot != ballot || ballot != promised_) return;
  promised_here_ |= in.frame.header->config_epoch == configuration_.epoch;
  if (!vote_durable(slot)) return;
  counters_[AcceptorCounter::kVoteResent].add();
  vote(slot, slot.votes_match() ? slot.votes | just(self_) : just(self_), *asker, effects);
}

void Acceptor::on_value(const Received& in, Nanos now, Effects& effects) {
  const auto& m = message<ValueMessage>(in.frame);
  const Ballot ballot{m.ballot.get()};
  if (take_lost_value(Instance{m.instance.get()}, in, effects)) return;
  Slot* slot = admit(Instance{m.instance.get()});
  if (slot == nullptr) return;
  answered_at_ = now;
  const Value value = from_wire(m.value);
  const bool chosen = m.chosen == 1;
  // The sender may have accepted it among earlier members, so the ballot must be of the present.
  const bool of_these = ballot == promised_ ? promised_here_ : slot->votes_ballot == ballot;
  const bool votes = !chosen && ballot >= promised_ && of_these && takes_part_with(in);
  if (!chosen && !votes) {
    slot->answer_useless = true;
    schedule(now);
  }
  if (slot->ballot >= ballot) {
    // At a higher ballot only the decided value can have been proposed again.
    if (chosen && slot->held.value() == value) slot->chosen = true;
  } else if (!slot->chosen && (votes || chosen)) {
    // A pulled value stands for the Phase2A that was lost. A decided one may be stored whatever was
    // promised, since no other value can be chosen there. It raises no promise, because the sender
    // may have it from the members of a later configuration.
    if (votes) raise_promise(ballot, effects);
    const Route route =
        slot->incoming_ballot == ballot ? slot->route : default_route(configuration_, ballot);
    take_fragment(*slot, ballot, value, from_wire(m.fragment), in, route, now, effects);
    if (slot->ballot == ballot && chosen) slot->chosen = true;
    if (slot->ballot == ballot) schedule(now);  // there is room to ask for more
  }
  on_decided(from_wire(m.decided), now);
  advance_chosen();
}

void Acceptor::on_trimmed(const Trimmed& trimmed, Nanos now) {
  window_.skip_to(Instance{trimmed.trimmed_below.get()});
  log_repair_.forget_below(trimmed_below());
  advance_chosen();
  schedule(now);  // What follows may be missing as well.
}

void Acceptor::tick(Nanos now, Effects& effects) {
  if (now < deadline_) return;
  deadline_ = kNever;
  if (now < fetches_from_ && !settled()) return schedule(fetches_from_);
  asked_ = 0;
  schedule(log_repair_.tick(self_, promised_, now, effects));
  const Instance known = std::max(window_.seen_below(), known_decided());
  overdue_.tick(known, now);
  const Instance end = std::min(known, chosen_below() + kUndecidedMax);
  for (Instance i = chosen_below(); i < end; ++i) {
    if (effects.room() < Effects::kPerStepMax) {
      schedule(now);
      break;
    }
    // An instance without a slot was lost, and nobody will send it again unless asked.
    Slot* slot = window_.slot(i).instance == i ? &window_.slot(i) : admit(i);
    if (slot == nullptr) {
      schedule(now + kMillisecond);  // Its slot holds an accept that is not durable yet.
      continue;
    }
    repair(*slot, i, now, effects);
    vote_if_late(*slot, now, effects);
  }
  votes_.flush(effects);
}

/// Asks for what the slot lacks, if anything.
void Acceptor::repair(Slot& slot, Instance instance, Nanos now, Effects& effects) {
  if (slot.chosen || configuration_.acceptors.size() == 1) return;
  const bool decided = instance < known_decided();
  const bool missing =
      slot.ballot == kNoBallot || slot.incoming.partial() || (slot.parked() && !decided);
  // Decided, perhaps at another ballot than that of the value held, and as another value.
  const bool doubtful = decided && !decided_.covers(instance, slot.ballot);
  if (!missing && !doubtful) return;
  if (instance >= overdue_.below()) return schedule(overdue_.next_tick());
  // If too much is on its way, the next answer that arrives schedules another tick.
  if (!may_ask(slot)) return;
  // Answers come in order, so nothing is asked for again while they keep coming.
  const auto again_at = [&] {
    if (slot.answer_useless) return slot.asked_at + (kMillisecond << std::min(slot.pulls - 1, 5U));
    return std::max(slot.asked_at, answered_at_) + retry_again_after(slot.pulls - 1);
  };
  if (slot.pulls == 0 || again_at() <= now) pull_missing(slot, whom_to_ask(slot), now, effects);
  schedule(again_at());
}

/// Reserves room for the answer among the fragments that are on their way, if there is any.
bool Acceptor::may_ask(const Slot& slot) {
  const std::uint32_t wanted =
      slot.incoming.partial() ? static_cast<std::uint32_t>(std::popcount(slot.incoming.missing()))
                              : fragments_usual_;
  if (asked_ > 0 && asked_ + wanted > kAskedMax) return false;
  asked_ += wanted;
  return true;
}

/// It first asks an acceptor that must hold the value: the sender of its votes, or its coordinator.
/// Those may be gone, so it also asks the others in turn, including members of a newer
/// configuration.
Endpoint Acceptor::whom_to_ask(const Slot& slot) const {
  const auto& members = configuration_.acceptors;
  if (slot.pulls % 2 == 0) {
    if (slot.parked()) return members[slot.votes_from].endpoint;
    const Ballot proposed = std::max(slot.incoming_ballot, promised_);
    const auto coordinator = configuration_.acceptor_index(coordinator_of(proposed));
    if (coordinator && *coordinator != self_) return members[*coordinator].endpoint;
  }
  const std::uint32_t turn = slot.pulls / 2;
  if (newer_ != nullptr && turn % 2 == 0) {
    const Member& newer = newer_->acceptors[turn / 2 % newer_->acceptors.size()];
    if (newer.id != members[self_].id) return newer.endpoint;
  }
  const auto count = static_cast<std::uint32_t>(members.size());
  return members[(self_ + 1 + turn % (count - 1)) % count].endpoint;
}

void Acceptor::pull_missing(Slot& slot, const Endpoint& from, Nanos now, Effects& effects) {
  // Once decided under another ballot, others may hold another value: its every fragment is wanted.
  const bool partial = slot.incoming.partial() && (slot.instance >= known_decided() ||
                                                   slot.incoming_ballot == decided_.ballot);
  counters_[partial ? AcceptorCounter::kFragmentsPulled : AcceptorCounter::kValuesPulled].add();
  effects.pull_value(from, promised_, slot.instance,
                     partial ? slot.incoming.missing() : ~std::uint64_t{0});
  slot.asked_at = now;
  ++slot.pulls;
  slot.answer_useless = false;
}

// --- Changes of members

void Acceptor::mark(Instance from) {
  const Slot& slot = window_.slot(chosen_below());
  const bool before = chosen_below() + 1 == from && slot.instance == chosen_below() &&
                      slot.chosen;  // the configuration itself, not passed yet
  marked_ = writes_.last();
  marked_below_ = before ? from : chosen_below();
}

void Acceptor::keep_configuration(const Slice& bytes, Effects& effects) {
  effects.keep({.number = writes_.add_promise(), .chosen_below = marked_below_, .bytes = bytes});
}

void Acceptor::on_configuration(const Configuration& before, std::uint32_t self, Nanos now) {
  self_ = self;
  votes_.drop_votes();
  promised_here_ = false;
  answer_ = Answer{};
  writes_.drop_accepts();
  window_.forget_votes();
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    if (i < before.learners.size() && before.learners[i].id == configuration_.learners[i].id)
      continue;
    votes_.forget_learner(i);
    retention_.forget_learner(i);
  }
  advance_chosen();
  if (options_.durable) trim_log(now);
  if (chosen_below() >= configuration_.from) {
    settled_at_ = marked_below_ >= configuration_.from ? marked_ : writes_.last();
  }
  schedule(now);
}

// --- Questions of other nodes

HistoryAnswer Acceptor::history_answer(const Received& in) const {
  const OrderMark mark = window_.history().mark();
  const Instance asked{message<HistoryAsk>(in.frame).below.get()};
  // A value counts as chosen before it is durable, and a CopyCheck must not rely on it until then.
  const bool is_writing = asked <= chosen_below() && writes_.writes_accept_below(asked);
  return {.asked_below = raw(asked),
          .below = raw(mark.below),
          .hash = raw(mark.hash),
          .accepted_below = raw(accepted_below()),
          .complete = takes_part_with(in) && knows_all_accepts() && !is_writing};
}

bool Acceptor::contradicted_by(const Received& in) const {
  const auto& m = message<ValueMessage>(in.frame);
  const Accepted held = accepted(Instance{m.instance.get()});
  return m.chosen == 1 && held.ballot >= Ballot{m.ballot.get()} &&
         *held.value != from_wire(m.value);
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
