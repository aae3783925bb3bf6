#include "consensus/coordinator/member_changes.h"

#include "consensus/membership/pending_changes.h"

namespace annulus::consensus {
namespace {

bool replica_goes(const Change& change) {
  return change.kind == JoinKind::kReplica &&
         (change.verb == ChangeVerb::kRemove || change.verb == ChangeVerb::kReplace);
}

}  // namespace

ChangeVerdict MemberChanges::request(const Change& change, const Credit::Front& front, Nanos now) {
  DCHECK(judge(members_, change) == ChangeVerdict::kAllowed);
  drop_abandoned(now);
  const bool goes = replica_goes(change);
  if (waiting_ && waiting_->operation != change.operation) {
    // A change that a replica holds up gives way to one that may take out that very replica. It
    // will be requested again.
    const bool gives_way = goes && front.next >= allowed_below();
    if (!gives_way) return ChangeVerdict::kBusy;
  }
  if (goes && !may_go(change, front, now)) return ChangeVerdict::kLastState;
  if (change.verb == ChangeVerb::kMove &&
      !may_merge(changed(members_, change, {}, {}).merge, front, now)) {
    return ChangeVerdict::kLastState;
  }
  waiting_ = change;
  abandoned_at_ = now + kUnrepeatedRequestLifetime;
  return ChangeVerdict::kAllowed;
}

void MemberChanges::drop_abandoned(Nanos now) {
  if (now >= abandoned_at_) clear();
}

/// The last holder of a state may not leave, because its successor needs that state, unless it has
/// been silent for so long that nobody can get the state from it.
bool MemberChanges::may_go(const Change& change, const Credit::Front& front, Nanos now) const {
  const auto learner = members_.learner_index(change.member);
  if (!learner || credit_.silence(*learner, now) > kSecond) return true;
  const bool alike = change.verb == ChangeVerb::kReplace;
  return credit_.held_elsewhere(*learner, alike, front, now);
}

/// A merge cannot be called off, and holds up the takers until a giver answers. So it begins only
/// while all replicas of both groups have their state.
bool MemberChanges::may_merge(const GroupMerge& merge, const Credit::Front& front,
                              Nanos now) const {
  for (std::uint32_t i = 0; i < members_.learners.size(); ++i) {
    if (!merge.involves(members_.learners[i].partitions)) continue;
    if (!credit_.holds(i, front, now) || !credit_.merges(i).is_possible) return false;
  }
  return true;
}

bool MemberChanges::has_merged(const Credit::Front& front, Nanos now) const {
  const GroupMerge& merge = members_.merge;
  for (std::uint32_t i = 0; i < members_.learners.size(); ++i) {
    if (members_.learners[i].partitions != merge.takers) continue;
    if (!credit_.holds(i, front, now) || credit_.merges(i).done != merge.number) return false;
  }
  return true;
}

void MemberChanges::finish_move(Ballot ballot, const Credit::Front& front, Nanos now) {
  if (waiting_) return;
  bool any = members_.merge.is_under_way() && has_merged(front, now);
  for (std::uint32_t i = 0; i < members_.learners.size(); ++i) {
    if (!members_.learners[i].moves()) continue;
    any = true;
    const bool executes = credit_.holds(i, front, now) && credit_.place(i) >= members_.from;
    // Its checkpoint must reach the move's start, since the logs may be trimmed up to there.
    const bool holds = !acceptor_.storage().keeps_all() ||
                       acceptor_.storage().retention().held_below(i) >= members_.from;
    if (!executes || !holds) return;
  }
  if (any) waiting_ = Change{raw(ballot), ChangeVerb::kMoved, JoinKind::kReplica};
}

bool MemberChanges::retire_replica(Ballot ballot, bool is_log_stuck, Nanos now) {
  if (waiting_) return false;
  for (std::uint32_t i = 0; i < members_.learners.size(); ++i) {
    const bool is_gone = credit_.silence(i, now) >= options_.replica_gone;
    if ((!is_gone && !is_log_stuck) || !holds_up_log(i, now)) continue;
    waiting_ =
        Change{raw(ballot), ChangeVerb::kRetire, JoinKind::kReplica, members_.learners[i].id};
    return true;
  }
  return false;
}

/// Whether the log is kept for this replica, although a living one could give it its state.
bool MemberChanges::holds_up_log(std::uint32_t learner, Nanos now) const {
  const auto& members = members_.learners;
  const Instance held = acceptor_.storage().retention().held_below(learner);
  if (!counts(members[learner], held) || held > acceptor_.window().trimmed_below()) return false;
  for (std::uint32_t i = 0; i < members.size(); ++i) {
    const bool like = i != learner && members[i].partitions == members[learner].partitions;
    const Instance others = acceptor_.storage().retention().held_below(i);
    const bool lives = credit_.silence(i, now) < options_.replica_gone;
    if (like && lives && others > held && acceptor_.storage().retention().can_restart(i))
      return true;
  }
  return false;
}

/// It does not poll the members, since a cluster may begin while some of them are down.
/// A cluster that is restored or recovered has its versions already, and needs only an identity.
void MemberChanges::add_founding_values(Ballot ballot, Instance next) {
  const bool is_new =
      next == kFirstInstance && !members_.versions.covers(options_.founding_versions);
  if (!is_new && (waiting_ || !lacks_founding_id(members_))) return;
  clear();
  waiting_ = Change{.operation = raw(ballot),
                    .verb = ChangeVerb::kUpgrade,
                    .kind = JoinKind::kAcceptor,
                    .versions = is_new ? options_.founding_versions : members_.versions};
}

bool MemberChanges::lacks_founding_id(const Configuration& members) const {
  return !is_named(members.founding) && members.versions.rules().has_founding_id() &&
         options_.founding_random != 0;
}

NodeId MemberChanges::leaving() const {
  return waiting_ && replica_goes(*waiting_) ? waiting_->member : kNoNode;
}

/// The last instances are reserved for removing replicas. Otherwise two dead replicas could block
/// each other's removal.
Instance MemberChanges::allowed_below() const {
  const bool removes = waiting_ && replica_goes(*waiting_) && waiting_->verb == ChangeVerb::kRemove;
  return Instance{raw(credit_.changes_below(leaving())) - (removes ? 0 : kLearnersMax)};
}

/// Unlike the rest of the role, this allocates memory, because members seldom change.
Slice MemberChanges::encode_next(const Credit::Front& front, dataplane::BufferPool& pool) const {
  CHECK(waiting_ && front.next < allowed_below());
  // An upgrade waits until all earlier instances are decided, so that no other change can overtake
  // it. Every identity in the order is therefore the cluster's.
  const bool is_upgrade = waiting_->verb == ChangeVerb::kUpgrade;
  if (is_upgrade && front.decided_below != front.next) return {};
  Slice bytes = pool.allocate();
  if (!bytes) return {};
  Configuration next = changed(members_, *waiting_, front.next, acceptor_.window().trimmed_below());
  CHECK(next.epoch == members_.epoch + 1);
  if (is_upgrade && lacks_founding_id(next)) {
    const bool is_first_value = front.next == kFirstInstance && members_.epoch == 1;
    next.founding = make_founding_id(options_.founding_random, is_first_value);
  }
  encode(next, bytes);
  return bytes;
}

}  // namespace annulus::consensus
