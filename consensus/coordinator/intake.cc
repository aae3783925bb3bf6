#include "consensus/coordinator/intake.h"

namespace annulus::consensus {

Intake::Intake(const Configuration& configuration, const CoordinatorOptions& options,
               const Term& term, const Acceptor& acceptor, const FlowControl& flow,
               const TermTimer& timer, dataplane::BufferPool& pool, CoordinatorCounters& counters)
    : configuration_(configuration),
      least_versions_(options.least_versions),
      term_(term),
      flow_(flow),
      timer_(timer),
      counters_(counters),
      streams_(options.submit, pool),
      ticks_(configuration, options.ticks),
      changes_(configuration, acceptor, flow.credit(),
               {options.replica_gone, options.founding_versions, options.founding_random}) {}

// --- Commands

const Intake::Command* Intake::next_command() {
  DCHECK(term_.active());
  const Command* const command = next_admitted();
  // The founding waits for the first value, because empty logs let a first start be repeated.
  if (command != nullptr || changes_.is_waiting()) {
    changes_.add_founding_values(term_.ballot, term_.next);
  }
  return command;
}

const Intake::Command* Intake::next_admitted() {
  for (;; streams_.defer()) {
    const Command* const command = streams_.front();
    if (command == nullptr) return nullptr;
    if (!has_least_versions_ && !takes_value_of(command->value.id.proposer)) continue;
    if (ticks_.admits({command->bytes.bytes(), command->from, command->arrived_us})) return command;
  }
}

/// Below the least versions, a client's value only starts the founding of a new cluster, which goes
/// ahead of it. Values of replicas are ordered, because a merge needs them and delays the upgrade.
bool Intake::takes_value_of(NodeId proposer) const {
  return term_.next == kFirstInstance || configuration_.learner_index(proposer).has_value();
}

void Intake::on_proposed(const Command& command, Instance instance) {
  DCHECK(term_.proposal(instance).value == command.value);
  ticks_.on_proposed({command.bytes.bytes(), command.from, command.arrived_us}, instance);
  streams_.pop();
}

bool Intake::resume_ticked() {
  if (!ticks_.on_decided(term_.decided_below)) return false;
  streams_.resume_deferred();
  return true;
}

// --- Changes of members

ChangeVerdict Intake::change(const Change& change, Nanos now) {
  const ChangeVerdict verdict = judge(configuration_, change);
  if (verdict != ChangeVerdict::kAllowed) return verdict;
  if (!takes_changes()) return ChangeVerdict::kBusy;
  return changes_.request(change, term_.front(), timer_.awake(now));
}

void Intake::finish_move(Nanos now) {
  if (takes_changes()) changes_.finish_move(term_.ballot, term_.front(), timer_.awake(now));
}

void Intake::retire_replica(Nanos now) {
  if (!takes_changes() || !flow_.pace().short_of_room()) return;
  if (changes_.retire_replica(term_.ballot, flow_.pace().in_vain(), timer_.awake(now))) {
    counters_[CoordinatorCounter::kReplicasRetired].add();
  }
}

void Intake::raise_to_least_versions(Nanos now) {
  if (!takes_changes()) return;
  change({.operation = raw(term_.ballot),
          .verb = ChangeVerb::kUpgrade,
          .kind = JoinKind::kAcceptor,
          .versions = least_versions_},
         now);
}

void Intake::on_configuration() {
  changes_.clear();
  has_least_versions_ = configuration_.versions.covers(least_versions_);
  streams_.resume_deferred();
}

void Intake::clear() {
  CHECK(term_.idle());
  streams_.clear();
  ticks_.clear();
  changes_.clear();
}

}  // namespace annulus::consensus
