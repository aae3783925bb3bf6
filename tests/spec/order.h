// The specification of the order: its state, and every step of an acceptor or a coordinator.
// A step is a method that first tests its guard and then has its effect. Spin takes the steps in
// every order within small bounds (order_search.cc). copies.h and reads.h add further steps, and
// guarantees.h says what must hold after each one.
#pragma once

#include <algorithm>
#include <bit>
#include <limits>

#include "tests/spec/rules.h"

namespace annulus::spec {

/// A step returns why it may not be taken, and then changes nothing. Otherwise it returns kTaken.
using Refusal = const char*;
inline constexpr Refusal kTaken = nullptr;

/// There are no timers, so a step may come at any time or never. A request stays on the network for
/// ever, so it may be lost, late or repeated. Elections, pre-votes, handovers, the ring of votes
/// and racing only choose which step comes when, and therefore need no steps of their own.
///
/// `Bounds` supplies the unsigned `Number`, the `Value`, and tables whose entries begin as zero. It
/// also says which rules are kept, and which members a change leads to.
template <typename Bounds>
struct Order {
  using Number = Bounds::Number;
  using Id = Number;        // of an acceptor
  using IdSet = Number;     // with one bit for each acceptor
  using Ballot = Number;    // from 1 on
  using Epoch = Number;     // of a configuration, from 1 on
  using Instance = Number;  // from the first configuration's `from` on
  using Value = Bounds::Value;

  static constexpr Ballot kNone = 0;
  static constexpr Ballot kUnknown = std::numeric_limits<Number>::max();

  // --- The state

  struct Slot {
    Ballot ballot = kNone;
    Value value{};
    bool is_lost = false;  // The slot was trimmed or damaged, so its acceptor cannot read it.
  };

  /// What an acceptor has on its disk, or in its memory if it has no disk.
  struct Log {
    Ballot promised = kNone;
    Epoch epoch = 1;
    Instance trimmed_below = 0;
    Instance chosen_below = 0;
    Instance accepted_below = 0;
    Bounds::template ByInstance<Slot> slots{};
  };

  /// The ballots at which an acceptor says that it has accepted. It says nothing below `from`.
  struct Report {
    Instance from = 0;
    Instance below = 0;
    Bounds::template ByInstance<Ballot> ballots{};

    Ballot at(Instance i) const { return i < from ? kUnknown : i < below ? ballots[i] : kNone; }
  };

  /// What an acceptor has contributed to one ballot. No fault takes that back.
  struct Contribution {
    bool is_counted = false;  // The coordinator has counted its promise, with this report.
    Report report;
    Bounds::template ByInstance<bool> votes{};
  };

  struct Acceptor {
    Log log;
    Ballot promised = kNone;  // The log may not have this promise yet.
    Ballot leads = kNone;     // The acceptor coordinates this ballot.
    bool is_copy = false;     // Its log is a copy, and it has not resumed (copies.h).
    Bounds::template ByBallot<Contribution> contributions{};
  };

  /// The use of one ballot. It has proposed the instances from `from` to below `next`.
  struct Term {
    Epoch epoch = 0;
    Instance from = 0;
    Instance decided_below = 0;
    Instance next = 0;
    Bounds::template ByInstance<Value> proposals{};

    bool has_proposed() const { return from < next; }
  };

  struct Configuration {
    IdSet members = 0;  // It is empty until the configuration is decided.
    Instance from = 0;
  };

  struct Decision {
    Ballot ballot = kNone;  // the lowest that has decided the instance
    Value value{};
  };

  Bounds::template ByAcceptor<Acceptor> acceptors{};
  Bounds::template ByBallot<Term> terms{};
  Bounds::template ByEpoch<Configuration> configurations{};
  /// A client may have been told of every decision, so these are the acknowledged values.
  Bounds::template ByInstance<Decision> decisions{};
  Instance decided_below = 0;
  Instance checkpointed_below = 0;
  bool has_decided_twice = false;  // Some instance was decided with two different values.

  void found(IdSet founders, Instance first) {
    configurations[1] = {founders, first};
    decided_below = checkpointed_below = first;
  }

  // --- Phase 1

  /// Coordinator::begin_phase1. The ballot is synced before anybody hears of it.
  Refusal begin(Id a, Ballot b) {
    Acceptor& self = acceptors[a];
    if (const Refusal why = bars(a)) return why;
    if (terms[b].epoch != 0 && keeps(kBallotOnce)) return "T2: the ballot was used before";
    if (b < self.promised) return "it has promised a higher ballot";
    self.leads = self.promised = self.log.promised = b;
    terms[b] = {.epoch = self.log.epoch};
    return kTaken;
  }

  /// Acceptor::raise_promise. The promise is only in memory, and ends the acceptor's own term.
  Refusal promise(Id a, Ballot b) {
    Acceptor& self = acceptors[a];
    if (const Refusal why = bars(a, b)) return why;
    if (b < self.promised) return "it has promised a higher ballot";
    if (b > self.promised) self.leads = kNone;
    self.promised = b;
    return kTaken;
  }

  /// The log completes the write of a promise.
  void sync(Id a) { acceptors[a].log.promised = acceptors[a].promised; }

  /// An acceptor sends Phase 1B. That has no effect until the coordinator counts it.
  Refusal answer(Id a, Ballot b, const Report& report) const {
    if (const Refusal why = bars_speaking(a, b)) return why;
    return misreports(a, report);
  }

  /// Phase1::on_promise. Of two answers of one acceptor, the lower ballot stands at each instance.
  Refusal count(Id coordinator, Ballot b, Id a, const Report& report) {
    if (acceptors[coordinator].leads != b) return "it does not coordinate this ballot";
    Contribution& given = acceptors[a].contributions[b];
    const Report earlier = given.is_counted ? given.report : report;
    given.is_counted = true;
    given.report = {std::min(earlier.from, report.from), std::max(earlier.below, report.below)};
    for (Instance i = given.report.from; i < given.report.below; ++i) {
      given.report.ballots[i] = std::min(earlier.at(i), report.at(i));
    }
    return kTaken;
  }

  // --- Phase 2

  /// Coordinator::propose. The coordinator's own acceptor accepts the value in a later step,
  /// because the proposal leaves before that accept is durable.
  Refusal propose(Id a, Ballot b, Instance i, const Value& value) {
    if (acceptors[a].leads != b) return "it does not coordinate this ballot";
    Term& term = terms[b];
    if (term.from <= i && i < term.next) {
      return term.proposals[i] == value ? kTaken : "T2: it has proposed another value there";
    }
    if (!has_won(b)) return "no majority has promised its ballot";
    if (term.has_proposed() ? i != term.next : !may_begin_at(term.epoch, i)) {
      return "it skips an instance that may be undecided, or belongs to other members";
    }
    if (i < acceptors[a].log.chosen_below && acceptors[a].log.slots[i].value != value) {
      return "its own acceptor knows the chosen value";
    }
    const bool is_past_change = term.has_proposed() && term.proposals[i - 1].follows(term.epoch);
    if (is_past_change && keeps(kStopAtChange)) return "T5b: it has proposed a change before";
    if (!has_found(a, i, value) && keeps(kHighestValue)) {
      if (!is_highest(b, i, kNone)) return "its Phase 1 has found another value";
      const bool fills_gap = !value.is_noop() && !is_empty_from(b, i);
      if (fills_gap && keeps(kGapsGetNoops)) return "T7: it fills a gap with a new value";
    }
    if (!term.has_proposed()) term.from = term.decided_below = i;
    term.proposals[i] = value;
    term.next = i + 1;
    return kTaken;
  }

  /// Acceptor::on_phase2a, as of when the value is durable. The promise that it implies is written
  /// separately, so a crash may keep the value and lose the promise.
  Refusal accept(Id a, Ballot b, Instance i) {
    Acceptor& self = acceptors[a];
    if (const Refusal why = bars(a, b)) return why;
    if (!was_proposed(b, i)) return "nothing was proposed there";
    if (b < self.promised && keeps(kKeepPromise)) return "it has promised a higher ballot";
    if (i < self.log.chosen_below && !is_chosen(b, i)) return "it knows the chosen value";
    if (b > self.promised) promise(a, b);
    store(self.log, b, i);
    return kTaken;
  }

  /// Acceptor::vote. The vote may reach the coordinator by any route.
  Refusal vote(Id a, Ballot b, Instance i) {
    Acceptor& self = acceptors[a];
    if (const Refusal why = keeps(kKeepPromise) ? bars_speaking(a, b) : bars(a, b)) return why;
    if (self.log.slots[i].ballot != b) return "it has not accepted that proposal";
    self.contributions[b].votes[i] = true;
    return kTaken;
  }

  /// Coordinator::add_votes. A term decides its instances in their order.
  Refusal decide(Id a, Ballot b) {
    if (acceptors[a].leads != b) return "it does not coordinate this ballot";
    Term& term = terms[b];
    if (!has_votes(b, term.decided_below)) return "no majority has voted";
    acknowledge(b, term.decided_below++);
    return kTaken;
  }

  /// Another node counts the votes, and tells the client.
  Refusal conclude(Ballot b) {
    if (keeps(kCoordinatorDecides)) return "T26: only the coordinator decides";
    if (!has_votes(b, terms[b].decided_below)) return "no majority has voted";
    acknowledge(b, terms[b].decided_below);
    return kTaken;
  }

  // --- Learning, and changes of members

  /// Acceptor::on_value. A chosen value is stored whatever was promised, and raises no promise.
  Refusal fetch(Id a, Ballot b, Instance i) {
    Log& log = acceptors[a].log;
    if (acceptors[a].is_copy) return "T30: its log is a copy";
    if (!is_chosen(b, i)) return "that proposal is not chosen";
    if (log.slots[i].ballot >= b && !log.slots[i].is_lost) return "it holds a later proposal";
    store(log, b, i);
    return kTaken;
  }

  /// Acceptor::on_decided. The acceptor hears that the value in its next slot is the chosen one.
  Refusal learn(Id a) {
    Log& log = acceptors[a].log;
    const Instance i = std::max(log.chosen_below, configurations[1].from);
    const Slot& slot = log.slots[i];
    if (acceptors[a].is_copy) return "T30: its log is a copy";
    if (i >= decided_below || slot.ballot == kNone || slot.is_lost) return "it holds no decision";
    if (!is_chosen(slot.ballot, i) && keeps(kLearnByBallot)) return "T6: another ballot decided";
    log.chosen_below = i + 1;
    return kTaken;
  }

  /// ConfigurationAdoption::switch_to. The promise stays, but the acceptor's own term ends.
  Refusal adopt(Id a, Epoch epoch) {
    Acceptor& self = acceptors[a];
    if (configurations[epoch].members == 0) return "T5b: that configuration is not decided";
    if (epoch <= self.log.epoch) return "T5b: it has already adopted a later configuration";
    sync(a);
    self.log.epoch = epoch;
    self.leads = kNone;
    return kTaken;
  }

  // --- Trimming and faults

  /// The replicas write checkpoints that contain one more instance.
  Refusal checkpoint() {
    if (checkpointed_below == decided_below) return "the instance is not decided";
    ++checkpointed_below;
    return kTaken;
  }

  /// AcceptorStorage::trim_log.
  Refusal trim(Id a) {
    Log& log = acceptors[a].log;
    const Instance i = log.trimmed_below;
    if (i >= log.chosen_below) return "it does not know the chosen value";
    if (i >= checkpointed_below && keeps(kCheckpointFirst)) return "T22: no checkpoint has it";
    log.slots[log.trimmed_below++] = {.is_lost = true};
    return kTaken;
  }

  /// The acceptor crashes and starts from its log. It may forget which values are chosen, except
  /// for those that it has trimmed or that earlier members have decided.
  void restart(Id a, Instance chosen_below) {
    Acceptor& self = acceptors[a];
    Log& log = self.log;
    const Instance kept = std::max(log.trimmed_below, configurations[log.epoch].from);
    log.chosen_below = std::min(log.chosen_below, std::max(chosen_below, kept));
    self.promised = log.promised;
    self.leads = kNone;
  }

  /// The acceptor starts from a log in which one record is damaged (LogRepair::restore).
  void damage(Id a, Instance i) {
    Log& log = acceptors[a].log;
    restart(a, i);
    log.chosen_below = std::min(log.chosen_below, i);
    log.slots[i].is_lost = true;
  }

  /// The acceptor starts with an empty disk. Under T5 it is another acceptor then, which a change
  /// of members admits, and this one takes no further step.
  Refusal forget(Id a) {
    if (keeps(kNewIdentity)) return "T5: it has lost its log";
    acceptors[a].log = {};
    restart(a, 0);
    return kTaken;
  }

  // --- The parts of the guards

  static bool keeps(const Rule& rule) { return Bounds::keeps(rule); }

  /// Why the acceptor may take part in no quorum, if that is so.
  Refusal bars(Id a) const {
    const Acceptor& self = acceptors[a];
    const Configuration& present = configurations[self.log.epoch];
    if ((present.members >> a & 1) == 0) return "T5b: it is no member";
    const bool is_settled = self.log.epoch == 1 || self.log.chosen_below >= present.from;
    if (!is_settled && keeps(kSettleFirst)) return "T5b: it lacks what earlier members decided";
    return self.is_copy && keeps(kCopyWaits) ? "T30: its log is a copy" : kTaken;
  }

  /// Why the acceptor may not take part in this ballot, if that is so.
  Refusal bars(Id a, Ballot b) const {
    if (terms[b].epoch == 0) return "nobody has begun that ballot";
    const bool is_foreign = terms[b].epoch != acceptors[a].log.epoch;
    return is_foreign && keeps(kSameMembers) ? "T5b: the ballot is of other members" : bars(a);
  }

  /// Why the acceptor may not answer or vote at this ballot, if that is so.
  Refusal bars_speaking(Id a, Ballot b) const {
    const Acceptor& self = acceptors[a];
    if (self.promised != b) return "it has promised another ballot";
    if (self.log.promised != b && keeps(kSyncFirst)) return "T5: its promise is not durable";
    return bars(a, b);
  }

  /// A report names each accept, or says that it is unknown. It may name a chosen value instead.
  Refusal misreports(Id a, const Report& report) const {
    const Log& log = acceptors[a].log;
    for (Instance i = report.from; i < std::max(report.below, log.accepted_below); ++i) {
      const Ballot said = report.at(i);
      const Slot& slot = log.slots[i];
      if (said == kUnknown || is_chosen(said, i)) continue;
      if (slot.is_lost && keeps(kAdmitLoss)) return "T15: it hides that it has lost an instance";
      if (!slot.is_lost && said != slot.ballot) return "T5: it omits or invents an accept";
    }
    return kTaken;
  }

  int majority(Epoch epoch) const { return std::popcount(configurations[epoch].members) / 2 + 1; }

  int count_members(Epoch epoch, auto predicate) const {
    int found = 0;
    for (IdSet rest = configurations[epoch].members; rest != 0; rest &= rest - 1) {
      found += predicate(static_cast<Id>(std::countr_zero(rest))) ? 1 : 0;
    }
    return found;
  }

  int count_contributions(Ballot b, auto predicate) const {
    return count_members(terms[b].epoch,
                         [&](Id a) { return predicate(acceptors[a].contributions[b]); });
  }

  bool has_won(Ballot b) const {
    const auto is_counted = [](const Contribution& given) { return given.is_counted; };
    return count_contributions(b, is_counted) >= majority(terms[b].epoch);
  }

  bool has_votes(Ballot b, Instance i) const {
    const auto has_voted = [i](const Contribution& given) { return given.votes[i]; };
    return was_proposed(b, i) && count_contributions(b, has_voted) >= majority(terms[b].epoch);
  }

  /// Whether every majority has a member that has reported nothing above `ballot` at the instance.
  bool is_highest(Ballot b, Instance i, Ballot ballot) const {
    const auto may_be_higher = [&](const Contribution& given) {
      return !given.is_counted || given.report.at(i) > ballot;
    };
    return count_contributions(b, may_be_higher) < majority(terms[b].epoch);
  }

  /// Whether Phase 1 shows that nothing can have been decided from this instance on.
  bool is_empty_from(Ballot b, Instance from) const {
    const auto objects = [&](const Contribution& given) {
      for (Instance i = from; i < std::max(given.report.from, given.report.below); ++i) {
        if (!is_highest(b, i, kNone)) return true;
      }
      return false;
    };
    return count_contributions(b, objects) == 0;
  }

  /// Whether the coordinator's Phase 1 has found this value at the highest ballot of a quorum that
  /// includes its own acceptor. It may also have learned that the value is chosen.
  bool has_found(Id a, Instance i, const Value& value) const {
    if (i < decided_below && decisions[i].value == value) return true;
    const Ballot b = acceptors[a].leads;
    const Ballot own = acceptors[a].contributions[b].report.at(i);
    const auto names_it = [&](const Contribution& given) {
      const Ballot said = given.report.at(i);
      if (said == kNone || said == kUnknown || (own != kUnknown && own > said)) return false;
      return terms[said].proposals[i] == value && is_highest(b, i, said);
    };
    return count_contributions(b, names_it) != 0;
  }

  /// A term begins after what is decided or earlier, and within its own configuration.
  bool may_begin_at(Epoch epoch, Instance i) const {
    return configurations[epoch].from <= i && i <= decided_below && !is_past(epoch, i);
  }

  bool is_past(Epoch epoch, Instance i) const {
    const Configuration& next = configurations[epoch + 1];
    return next.members != 0 && i >= next.from;
  }

  bool was_proposed(Ballot b, Instance i) const { return terms[b].from <= i && i < terms[b].next; }

  /// Whether this proposal has been decided, or repeats one that has.
  bool is_chosen(Ballot b, Instance i) const {
    return i < decided_below && b >= decisions[i].ballot && was_proposed(b, i) &&
           terms[b].proposals[i] == decisions[i].value;
  }

 private:
  void store(Log& log, Ballot b, Instance i) {
    log.slots[i] = {b, terms[b].proposals[i]};
    log.accepted_below = std::max<Instance>(log.accepted_below, i + 1);
  }

  void acknowledge(Ballot b, Instance i) {
    const Value value = terms[b].proposals[i];
    if (i < decided_below) {
      has_decided_twice |= decisions[i].value != value;
      decisions[i].ballot = std::min(decisions[i].ballot, b);
      return;
    }
    decisions[decided_below++] = {b, value};
    const Epoch epoch = terms[b].epoch;
    if (value.follows(epoch) && !is_past(epoch, i)) {
      configurations[epoch + 1] = {value.members(configurations[epoch].members), decided_below};
    }
  }
};

}  // namespace annulus::spec
