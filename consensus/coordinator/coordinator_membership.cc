// The coordinator's dealings with members: hears replicas (credit.h), proposes changes, and goes on
// among the new members (membership.h).
#include <algorithm>

#include "consensus/acceptor/log_retention.h"
#include "consensus/coordinator/coordinator.h"
#include "dataplane/defect.h"
#include "dataplane/hash.h"

namespace annulus::consensus {
namespace {

bool replica_goes(const Change& change) {
  return change.kind == JoinKind::kReplica &&
         (change.verb == ChangeVerb::kRemove || change.verb == ChangeVerb::kReplace);
}

}  // namespace

void Coordinator::on_learner_status(std::uint32_t learner, std::uint64_t epoch,
                                    Instance delivered_below, bool holds_state, Nanos now,
                                    const MergeStanding& merges) {
  if (learner >= configuration_.learners.size()) return;
  credit_.on_report(learner, epoch, delivered_below, holds_state, merges, next_, own_time(now));
  if (blocked_) schedule(now);  // its word may be what is waited for, to go on without another
}

void Coordinator::on_credit(std::uint32_t learner, std::uint64_t epoch, Instance delivered_below,
                            Nanos now) {
  if (learner >= configuration_.learners.size()) return;
  credit_.on_passed_on(learner, epoch, delivered_below, next_, own_time(now));
}

void Coordinator::await_learners(Nanos now) {
  if (!blocked_) return;
  const Nanos stall = std::clamp(16 * vote_delay_, 2 * kMillisecond, 200 * kMillisecond);
  schedule(now + credit_.release(front(), stall, own_time(now)));
}

NodeId Coordinator::leaving() const {
  return wanted_ && replica_goes(*wanted_) ? wanted_->member : kNoNode;
}

/// The last places are for changes that take a replica out, or two that are dead would keep each
/// other in.
Instance Coordinator::change_below() const {
  const bool removes = wanted_ && replica_goes(*wanted_) && wanted_->verb == ChangeVerb::kRemove;
  return Instance{raw(credit_.changes_below(leaving())) - (removes ? 0 : kLearnersMax)};
}

/// Not the last holder of a state, unless it is silent for so long that nobody gets it from there.
/// Who comes in its place is to be given that state.
bool Coordinator::may_go(const Change& change, Nanos now) const {
  const auto learner = configuration_.learner_index(change.member);
  if (!learner || credit_.silence(*learner, own_time(now)) > kSecond) return true;
  const bool alike = change.verb == ChangeVerb::kReplace;
  return credit_.held_elsewhere(*learner, alike, front(), own_time(now));
}

/// A merge cannot be called off, and holds up the takers until a giver answers. So it begins only
/// while all replicas of both groups have their state.
bool Coordinator::may_merge(const GroupMerge& merge, Nanos now) const {
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    if (!merge.involves(configuration_.learners[i].partitions)) continue;
    if (!credit_.holds(i, front(), own_time(now)) || !credit_.merges(i).is_possible) return false;
  }
  return true;
}

bool Coordinator::has_merged(Nanos now) const {
  const GroupMerge& merge = configuration_.merge;
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    if (configuration_.learners[i].partitions != merge.takers) continue;
    if (!credit_.holds(i, front(), own_time(now)) || credit_.merges(i).done != merge.number) {
      return false;
    }
  }
  return true;
}

ChangeVerdict Coordinator::change(const Change& change, Nanos now) {
  const ChangeVerdict verdict = judge(configuration_, change);
  if (verdict != ChangeVerdict::kAllowed) return verdict;
  const bool goes = replica_goes(change);
  // One that waits for a replica gives way: that may be who goes. It will be asked for again.
  const bool waits = wanted_ && next_ >= change_below();
  const bool busy = state_ != State::kActive || barrier_ != kNoBarrier ||
                    (wanted_ && wanted_->operation != change.operation && !(goes && waits));
  if (busy) return ChangeVerdict::kBusy;
  if (goes && !may_go(change, now)) return ChangeVerdict::kLastState;
  if (change.verb == ChangeVerb::kMove &&
      !may_merge(changed(configuration_, change, {}, {}).merge, now)) {
    return ChangeVerdict::kLastState;
  }
  wanted_ = change;
  return verdict;
}

void Coordinator::on_log(const LogProgress& progress, Nanos now) {
  pace_.update(progress, acceptor_.trimmed_below(), now);
  if (state_ != State::kActive || !pace_.short_of_room() || wanted_ || barrier_ != kNoBarrier) {
    return;
  }
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    if (!holds_up_log(i, now)) continue;
    counters_[CoordinatorCounter::kReplicasRetired].add();
    // (One in each term: the next begins when the members have changed.)
    wanted_ = Change{.operation = raw(ballot_),
                     .verb = ChangeVerb::kRetire,
                     .kind = JoinKind::kReplica,
                     .member = configuration_.learners[i].id};
    return;
  }
}

/// Whether the log is kept for a replica that is gone, or writes nothing, though another one that
/// lives could give it its state.
bool Coordinator::holds_up_log(std::uint32_t learner, Nanos now) const {
  const auto& members = configuration_.learners;
  const Instance held = acceptor_.held_below(learner);
  const bool gone = credit_.silence(learner, own_time(now)) >= options_.replica_gone;
  if (!counts(members[learner], held) || held > acceptor_.trimmed_below()) return false;
  if (!gone && !pace_.in_vain()) return false;
  for (std::uint32_t i = 0; i < members.size(); ++i) {
    const bool like = i != learner && members[i].partitions == members[learner].partitions;
    const Instance others = acceptor_.held_below(i);
    const bool lives = credit_.silence(i, own_time(now)) < options_.replica_gone;
    if (like && lives && others > held && acceptor_.goes_on_from_disk(i)) return true;
  }
  return false;
}

void Coordinator::finish_move(Nanos now) {
  if (state_ != State::kActive || wanted_ || barrier_ != kNoBarrier) return;
  bool any = configuration_.merge.is_under_way() && has_merged(now);
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    if (!configuration_.learners[i].moves()) continue;
    any = true;
    const bool executes =
        credit_.holds(i, front(), own_time(now)) && credit_.place(i) >= configuration_.from;
    // No acceptor has given up more than that while it counted the group as one.
    const bool holds = !acceptor_.keeps_all() || acceptor_.held_below(i) >= configuration_.from;
    if (!executes || !holds) return;
  }
  if (any) wanted_ = Change{raw(ballot_), ChangeVerb::kMoved, JoinKind::kReplica};
}

/// Nobody is asked, since a cluster may begin while some of its initial members are down.
void Coordinator::want_founding_versions() {
  if (configuration_.versions.covers(options_.founding_versions)) return;
  wanted_ = Change{.operation = raw(ballot_),
                   .verb = ChangeVerb::kUpgrade,
                   .kind = JoinKind::kAcceptor,
                   .versions = options_.founding_versions};
}

/// (Configurations are the one thing that is allocated: members seldom change.)
bool Coordinator::propose_change(Nanos now, Effects& effects) {
  if (wanted_->verb == ChangeVerb::kUpgrade && decided_below_ != next_) return false;
  Slice bytes = pool_.allocate();
  if (!bytes) return false;
  const Configuration next = changed(configuration_, *wanted_, next_, acceptor_.trimmed_below());
  const std::size_t size = encode(next, {bytes.mutable_data(), bytes.size()});
  bytes.truncate(static_cast<std::uint32_t>(size));
  const Value value{{kMembership, raw(ballot_), next.epoch},
                    dataplane::hash_bytes(bytes.bytes()),
                    kAllPartitions,
                    bytes.size()};
  if (!propose(value, bytes, now, now, effects)) return false;
  wanted_.reset();
  counters_[CoordinatorCounter::kMembersChanged].add();
  return true;
}

void Coordinator::on_configuration(const Configuration& before, std::uint32_t self, Nanos now,
                                   Effects& effects) {
  self_ = self;
  for (std::uint32_t i = 0; i < kLearnersMax; ++i) {
    const bool same = i < before.learners.size() && i < configuration_.learners.size() &&
                      before.learners[i].id == configuration_.learners[i].id;
    if (!same) credit_.forget(i);
  }
  relays_.reset(configuration_.from);
  wanted_.reset();
  if (state_ == State::kIdle) return;
  // Somebody else decided it, or it is this node that goes: others are to elect one.
  const bool member = self < configuration_.acceptors.size();
  const bool own = state_ == State::kActive && decided_below_ == configuration_.from;
  if (own) send_decision(true, now, effects);
  if (!own || !member) return end_term();
  if (DEFECT(kChangeKeepsBallot)) {
    barrier_ = kNoBarrier;
    return;
  }
  begin_phase1(now, effects);
}

}  // namespace annulus::consensus
