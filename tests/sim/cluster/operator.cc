#include "tests/sim/cluster/operator.h"

#include <algorithm>
#include <string>

namespace annulus::sim {

using consensus::Change;
using consensus::ChangeVerb;
using consensus::Configuration;
using consensus::JoinKind;

namespace {

constexpr Nanos kAskAgain = 10 * kMillisecond;
constexpr std::size_t kAcceptorsKept = 3;  // so that one may fail at any time

}  // namespace

Operator::Operator(World& world, const ClusterPlan& plan, Hosts& hosts)
    : world_(world), plan_(plan), hosts_(hosts), machines_(hosts.machines()) {
  if (!plan.changes && plan.moves_at == 0 && plan.merges_at == 0) return;
  rng_ = hosts.rng().fork();
  world.add_stage(this, hosts.layout().nodes + 1, kNoEnd);
}

dataplane::PollResult Operator::poll(Nanos now, std::uint32_t) {
  if (now < next_) return {0, next_};
  next_ = now + rng_.between(1, 2) * kMillisecond;
  merge_groups(now);
  change_members(now);
  move_partition(now);
  return {0, next_};
}

/// Returns false if the acceptor has lost its memory since the request, because the change admits
/// its earlier incarnation.
bool Operator::is_being_added(const AcceptorMachine& machine) const {
  return changing_ && machine.transport->endpoint() == changing_->comes.endpoint &&
         machine.incarnation == comes_incarnation_;
}

/// Counts the members other than `without` that are healthy or are being added.
std::size_t Operator::healthy_members(const Configuration& members, std::uint32_t without) const {
  std::size_t count = 0;
  for (std::uint32_t i = 0; i < machines_.acceptors.size(); ++i) {
    const AcceptorMachine& machine = machines_.acceptors[i];
    if (i == without || !machines_.is_member(members, i) || machine.crashed) continue;
    count += is_being_added(machine) ||
             (machine.is_healthy() && machine.node->epoch() == machines_.newest_epoch());
  }
  return count;
}

bool Operator::has_majority_without(std::uint32_t acceptor) const {
  const auto enough = [&](const Configuration& members) {
    return healthy_members(members, acceptor) >= static_cast<std::size_t>(members.majority());
  };
  const Configuration& now = machines_.members();
  if (!enough(now)) return false;
  const bool pending =
      changing_ && consensus::judge(now, *changing_) == consensus::ChangeVerdict::kAllowed;
  return !pending || enough(consensus::changed(now, *changing_, {}, {}));
}

/// The other replica does not count if it is being removed, or is cut off for longer than its peers
/// wait for it.
bool Operator::is_replaceable(std::size_t learner) const {
  consensus::Instance trimmed{};
  for (const AcceptorMachine& machine : machines_.acceptors) {
    if (!machine.crashed)
      trimmed = std::max(trimmed, machine.node->acceptor().window().trimmed_below());
  }
  for (std::size_t i = 0; i < machines_.learners.size(); ++i) {
    const LearnerMachine& other = machines_.learners[i];
    if (i == learner || other.crashed || plan_.learners[i] != plan_.learners[learner]) continue;
    if (other.node->checks().removed() || other.silent_until > world_.now()) continue;
    if (changing_ && changing_->member == learner_id(static_cast<std::uint32_t>(i))) continue;
    if (!other.holds_state()) continue;
    if (other.node->learner().delivered_below() >= trimmed) return true;
  }
  return false;
}

/// Whether the remaining acceptors can decide while one's log is full and another has lost its
/// votes. Five acceptors survive both, and four only one of the two.
bool Operator::can_spare(const Configuration& members, consensus::NodeId acceptor) const {
  std::size_t able = 0;
  for (std::uint32_t i = 0; i < machines_.acceptors.size(); ++i) {
    if (i == plan_.small || i == plan_.damaged) continue;
    const Endpoint& endpoint = machines_.acceptors[i].transport->endpoint();
    able += std::any_of(members.acceptors.begin(), members.acceptors.end(), [&](const auto& each) {
      return each.endpoint == endpoint && each.id != acceptor;
    });
  }
  return 2 * able > members.acceptors.size() - 1;
}

/// Returns nothing if no machine is suitable for the change.
std::optional<Change> Operator::wanted_change(const Fault& fault, const Configuration& members) {
  Change change{.operation = hosts_.rng().next() | 1};
  if (fault.kind == FaultKind::kRemoveReplica) {
    const auto nodes = machines_.returning_nodes();
    const std::uint32_t learner = nodes.empty() ? 0 : nodes[0] - machines_.acceptor_count();
    if (nodes.empty() || machines_.learners[learner].removed) return std::nullopt;
    if (!plan_.durable && !is_replaceable(learner)) return std::nullopt;
    change.verb = ChangeVerb::kRemove;
    change.kind = JoinKind::kReplica;
    change.member = members.learners[learner].id;
    return change;
  }
  change.kind = JoinKind::kAcceptor;
  change.verb = fault.kind == FaultKind::kAddAcceptor ? ChangeVerb::kAdd : ChangeVerb::kRemove;
  if (change.verb == ChangeVerb::kRemove) {
    if (members.acceptors.size() <= kAcceptorsKept) return std::nullopt;
    change.member = members.acceptors[fault.a % members.acceptors.size()].id;
    if (!can_spare(members, change.member)) return std::nullopt;
    return change;
  }
  for (std::uint32_t i = 0; i < machines_.acceptors.size(); ++i) {
    const AcceptorMachine& machine = machines_.acceptors[i];
    if (machine.crashed || machines_.is_member(members, i) ||
        machine.node->standing() != consensus::Standing::kJoining) {
      continue;
    }
    change.comes.endpoint = machine.transport->endpoint();
    comes_incarnation_ = machine.incarnation;
    return change;
  }
  return std::nullopt;
}

/// A change becomes impossible when another overtakes it. After the last fault it is also
/// impossible if the acceptor to add is down, or if all peers of the replica to remove are.
bool Operator::is_change_impossible(const Configuration& members) const {
  if (consensus::judge(members, *changing_) != consensus::ChangeVerdict::kAllowed) return true;
  if (!hosts_.is_healed()) return false;
  if (changing_->verb == ChangeVerb::kRemove) {
    if (changing_->kind != JoinKind::kReplica) return false;
    const auto its = [&](std::size_t i) { return members.learners[i].id == changing_->member; };
    std::size_t leaves = 0;
    while (leaves < machines_.learners.size() && !its(leaves)) ++leaves;
    for (std::size_t i = 0; i < machines_.learners.size() && leaves < machines_.learners.size();
         ++i) {
      const bool same = i != leaves && plan_.learners[i] == plan_.learners[leaves];
      if (same && !machines_.learners[i].crashed) return false;
    }
    return true;
  }
  return std::any_of(
      machines_.acceptors.begin(), machines_.acceptors.end(), [&](const AcceptorMachine& machine) {
        return machine.crashed && machine.transport->endpoint() == changing_->comes.endpoint;
      });
}

/// Repeats a request until an acceptor reports the change. The next change is requested only while
/// all members are healthy, as the manual advises.
void Operator::change_members(Nanos now) {
  const Configuration& newest = machines_.members();
  const auto& done = newest.operations;
  if (changing_ && std::find(done.begin(), done.end(), changing_->operation) != done.end()) {
    finish_change(newest);
  }
  if (changing_ && is_change_impossible(newest)) changing_.reset();
  if (!changing_ && !wanted_changes_.empty() &&
      healthy_members(newest, ~0u) == newest.acceptors.size()) {
    changing_ = wanted_change(wanted_changes_.front(), newest);
    wanted_changes_.pop_front();
    ask_at_ = now;
    if (changing_) {
      world_.trace().note(world_.now(),
                          "an operator asks for change " + std::to_string(changing_->operation));
    }
  }
  if (!changing_ || now < ask_at_) return;
  ask_at_ = now + kAskAgain;
  AcceptorMachine& asked = machines_.acceptors[rng_.below(machines_.acceptors.size())];
  if (!asked.crashed) (void)asked.node->pending_changes().add(*changing_);
}

void Operator::finish_change(const Configuration& members) {
  const bool added = changing_->verb == ChangeVerb::kAdd;
  ++counted_[added                                    ? "order.acceptors_added"
             : changing_->kind == JoinKind::kAcceptor ? "order.acceptors_removed"
                                                      : "order.replicas_removed"];
  changing_.reset();
  stop_removed(members);
}

void Operator::stop_removed(const Configuration& members) {
  for (std::uint32_t i = 0; i < machines_.learners.size(); ++i) {
    if (members.learners[i].id != consensus::kNoNode || machines_.learners[i].removed) continue;
    machines_.learners[i].removed = true;
    hosts_.crash(machines_.acceptor_count() + i, 0);
  }
}

/// For half of the values of `at`, this drops the replies from before a change, so that clients ask
/// for them again after it.
bool Operator::loses_replies_first(Nanos at, Nanos& ask_at, Nanos now) {
  if (ask_at != 0 || hosts_.is_healed() || at / kMillisecond % 2 != 0) return false;
  Fault deaf{.kind = FaultKind::kPartition,
             .start = now,
             .end = now + 150 * kMillisecond,
             .amount = kAllFrames};
  for (const auto& each : machines_.learners) deaf.from |= EndSet{1} << each.transport->index();
  for (const auto& each : machines_.clients) deaf.to |= EndSet{1} << each.transport->index();
  world_.plan(deaf);
  ask_at = now + 2 * kMillisecond;
  return true;
}

/// Requests the move even if nodes are down, and again whenever it was cancelled.
void Operator::move_partition(Nanos now) {
  if (plan_.moves_at == 0 || now < std::max(plan_.moves_at, ask_move_at_)) return;
  const Configuration& newest = machines_.members();
  if (newest.merge.number != 0) return;
  std::size_t taker = plan_.learners.size() - 2;
  while (taker != 0 && newest.learners[taker].partitions == plan_.learners[taker]) taker -= 2;
  counted_["order.partitions_moved"] = taker == 0;
  counted_["order.slices_moved"] = taker == 0 && plan_.has_slices ? 1 : 0;
  if (taker == 0 || newest.learners[taker].side() == plan_.learners[taker]) return;
  if (loses_replies_first(plan_.moves_at, ask_move_at_, now)) return;
  ask_move_at_ = now + kAskAgain;
  AcceptorMachine& asked = machines_.acceptors[rng_.below(machines_.acceptors.size())];
  if (asked.crashed) return;
  (void)asked.node->pending_changes().add({.operation = ~std::uint64_t{newest.epoch},
                                           .verb = ChangeVerb::kMove,
                                           .kind = JoinKind::kReplica,
                                           .partitions = plan_.learners[taker],
                                           .takers = 3U << taker});
}

void Operator::merge_groups(Nanos now) {
  if (plan_.merges_at == 0 || now < std::max(plan_.merges_at, ask_merge_at_)) return;
  const Configuration& newest = machines_.members();
  if (newest.merge.number != 0) {
    counted_["order.groups_merged"] = newest.merge.is_under_way() ? 0 : 1;
    return stop_removed(newest);
  }
  // All splits come first. The second replica is never removed before a merge.
  if (newest.learners[1].partitions != plan_.learners[1]) return;
  Change change{.operation = ~std::uint64_t{newest.epoch} - (1U << 20U),
                .verb = ChangeVerb::kMove,
                .kind = JoinKind::kReplica,
                .partitions = plan_.merge().givers};
  for (std::uint32_t i = 0; i < machines_.replica_count(); ++i) {
    if (newest.learners[i].partitions == plan_.merge().takers) change.takers |= 1U << i;
  }
  if (change.takers == 0 || loses_replies_first(plan_.merges_at, ask_merge_at_, now)) return;
  ask_merge_at_ = now + kAskAgain;
  AcceptorMachine& asked = machines_.acceptors[rng_.below(machines_.acceptors.size())];
  if (!asked.crashed) (void)asked.node->pending_changes().add(change);
}

/// A move or a merge that waits for a replica that is down counts as settled.
bool Operator::partitions_settled() const {
  const bool down = std::ranges::any_of(
      machines_.learners, [](const LearnerMachine& each) { return each.crashed && !each.removed; });
  const Configuration& newest = machines_.members();
  if (!plan_.divided() ||
      (down && std::ranges::any_of(newest.learners, &consensus::LearnerMember::moves)))
    return true;
  const bool has_merged = newest.merge.number != 0 && !newest.merge.is_under_way();
  if (plan_.merges_at != 0 && !has_merged && !down) return false;
  for (std::size_t i = 0; i < machines_.learners.size(); ++i) {
    const LearnerMachine& machine = machines_.learners[i];
    if (machine.crashed || (machines_.last_held(i) == consensus::PartitionMask{} && !has_merged))
      continue;
    if (machine.state->partitions().held().partitions != machines_.last_held(i)) return false;
  }
  return true;
}

}  // namespace annulus::sim
