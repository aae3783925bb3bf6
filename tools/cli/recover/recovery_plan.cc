#include "tools/cli/recover/recovery_plan.h"

#include <algorithm>
#include <set>

#include "consensus/membership/membership.h"
#include "consensus/verification/order_history.h"
#include "node/config/partitions.h"

namespace annulus::tools {
namespace {

using consensus::Configuration;
using consensus::Instance;
using consensus::kFirstInstance;
using consensus::PartitionMask;
using Accept = consensus::RecoveredAcceptor::Accept;

const Accept* accept_at(const SurvivingLog& log, Instance instance) {
  const std::vector<Accept>& accepted = log.known.accepted;
  const auto found = std::ranges::lower_bound(accepted, instance, {}, &Accept::instance);
  return found != accepted.end() && found->instance == instance ? &*found : nullptr;
}

/// Replicas of one group can give each other their state.
std::set<PartitionMask> groups_of(const Configuration& members) {
  std::set<PartitionMask> groups;
  for (const consensus::LearnerMember& each : members.learners) {
    if (each.id != consensus::kNoNode) groups.insert(each.side());
  }
  return groups;
}

Error no_state_for(PartitionMask group, Instance first, Instance end) {
  const std::string which =
      group == consensus::kAllPartitions ? "" : " of partitions " + partitions_text(group);
  return Error{"no replica's checkpoint" + which + " reaches the end of the logs: they continue " +
               "from instance " + std::to_string(raw(first) - 1) + " to " +
               std::to_string(raw(end) - 1) +
               ". Copy the directory of a replica with a checkpoint in that range to this machine, "
               "and add its name to --name. If there is none, restore a backup"};
}

}  // namespace

SurvivingLogs::SurvivingLogs(std::vector<SurvivingLog> logs) : logs_(std::move(logs)) {
  CHECK(!logs_.empty());
  for (const SurvivingLog& log : logs_) {
    decided_below_ = std::max(decided_below_, log.known.chosen_below);
  }
}

std::optional<std::size_t> SurvivingLogs::source_of(Instance instance) const {
  std::optional<std::size_t> source;
  consensus::Ballot highest = consensus::kNoBallot;
  for (std::size_t i = 0; i < logs_.size(); ++i) {
    const consensus::RecoveredAcceptor& known = logs_[i].known;
    if (instance >= known.trimmed_below && instance < known.chosen_below &&
        !std::ranges::binary_search(known.missing, instance)) {
      return i;
    }
    // What a lagging log has accepted need not be the value that another one knows to be decided.
    const Accept* const accept =
        instance < decided_below_ ? nullptr : accept_at(logs_[i], instance);
    if (accept == nullptr || accept->ballot <= highest) continue;
    highest = accept->ballot;
    source = i;
  }
  return source;
}

std::uint64_t SurvivingLogs::count_from(Instance instance) const {
  std::set<Instance> held;
  for (const SurvivingLog& log : logs_) {
    for (const Accept& accept : log.known.accepted) {
      if (accept.instance >= instance) held.insert(accept.instance);
    }
  }
  return held.size();
}

const Accept* SurvivingLogs::undecided_at(Instance instance) const {
  const auto source = source_of(instance);
  return source ? accept_at(logs_[*source], instance) : nullptr;
}

Instance SurvivingLogs::end_of_run(Instance from) const {
  while (source_of(from)) ++from;
  return from;
}

Configuration SurvivingLogs::stored_members(const Configuration& initial_members) const {
  Configuration newest = initial_members;
  for (const SurvivingLog& log : logs_) {
    if (log.known.configuration.empty()) continue;
    Configuration stored = consensus::decode(log.known.configuration, initial_members);
    if (stored.epoch > newest.epoch) newest = std::move(stored);
  }
  return newest;
}

/// An acceptor stores a decided change before it goes on, so only undecided ones can be missing.
Configuration SurvivingLogs::with_accepted_changes(Configuration members) const {
  for (Instance i = decided_below_; const Accept* const accept = undecided_at(i); ++i) {
    if (!accept->value.follows(members.epoch) || i < members.from) continue;
    if (consensus::valid_configuration(accept->bytes)) {
      members = consensus::decode(accept->bytes, members);
    }
  }
  return members;
}

int SurvivingLogs::count_members(const Configuration& members) const {
  return static_cast<int>(std::ranges::count_if(logs_, [&](const SurvivingLog& log) {
    return std::ranges::any_of(members.acceptors, [&](const consensus::Member& each) {
      const std::uint64_t incarnation = log.known.incarnation;
      return incarnation != 0 ? each.incarnation == incarnation : each.id == log.table;
    });
  }));
}

/// The lost majority may have decided other values than the survivors have accepted.
bool SurvivingLogs::agrees_with(const SurvivingCheckpoint& checkpoint) const {
  if (checkpoint.instance < decided_below_ || checkpoint.mark.hash == consensus::kNoOrderHash) {
    return true;
  }
  return std::ranges::any_of(logs_, [&](const SurvivingLog& log) {
    const bool is_earlier = log.known.mark.below <= checkpoint.mark.below;
    const consensus::OrderMark& from = is_earlier ? log.known.mark : checkpoint.mark;
    const consensus::OrderMark& to = is_earlier ? checkpoint.mark : log.known.mark;
    consensus::OrderHistory history;
    history.restart(from.below);
    history.resume(from);
    while (history.below() < to.below) {
      const Accept* const accept = undecided_at(history.below());
      if (accept == nullptr) return false;
      history.append(accept->value);
    }
    return history.mark() == to;
  });
}

/// With one group, all replicas go on from its newest checkpoint, whatever the logs have before it.
CheckpointUse SurvivingLogs::judge(const SurvivingCheckpoint& checkpoint,
                                   const Configuration& members) const {
  const auto replica = members.learner_index(checkpoint.member);
  if (!replica) return CheckpointUse::kNoMember;
  if (!contains(checkpoint.partitions, members.learners[*replica].side())) {
    return CheckpointUse::kOtherPartitions;
  }
  if (checkpoint.last_instance > checkpoint.instance &&
      checkpoint.last_instance >= decided_below_) {
    return CheckpointUse::kIncomplete;
  }
  if (groups_of(members).size() == 1) return CheckpointUse::kKept;
  if (checkpoint.instance >= end()) return CheckpointUse::kAhead;
  return agrees_with(checkpoint) ? CheckpointUse::kKept : CheckpointUse::kOtherHistory;
}

Result<RecoveryPlan> SurvivingLogs::plan(const Configuration& initial_members,
                                         std::span<const SurvivingCheckpoint> checkpoints) const {
  const Configuration stored = stored_members(initial_members);
  if (groups_of(stored).empty()) {
    return Error{
        "the logs know only the members that the cluster was created with, and the file lists none "
        "of those replicas; put their tables back"};
  }
  if (const int left = count_members(stored); left >= stored.majority()) {
    return Error{"the named logs belong to " + std::to_string(left) + " of " +
                 std::to_string(stored.acceptors.size()) +
                 " acceptors, which is a majority. Start them as usual, and nothing is lost"};
  }
  RecoveryPlan plan{
      .members = with_accepted_changes(stored), .end = end(), .certain_below = decided_below_};
  for (const SurvivingCheckpoint& each : checkpoints) {
    plan.checkpoints.push_back(judge(each, plan.members));
    if (plan.checkpoints.back() != CheckpointUse::kKept || each.instance < plan.end) continue;
    plan.end = end_of_run(each.instance + 1);
    plan.members.versions.raise_to(each.versions);  // The logs may have missed an upgrade.
  }
  Instance unbroken_from = plan.end;
  while (unbroken_from > kFirstInstance && source_of(unbroken_from - 1)) {
    unbroken_from = unbroken_from - 1;
  }
  plan.first = plan.end;
  for (const PartitionMask group : groups_of(plan.members)) {
    // A merge cannot be replayed, because it takes the state from replicas that have left since.
    Instance needed = plan.members.merge.number == 0 ? kFirstInstance : Instance{};
    for (std::size_t i = 0; i < checkpoints.size(); ++i) {
      if (plan.checkpoints[i] != CheckpointUse::kKept) continue;
      const auto& replica =
          plan.members.learners[*plan.members.learner_index(checkpoints[i].member)];
      if (replica.side() == group) needed = std::max(needed, checkpoints[i].instance + 1);
    }
    if (needed < unbroken_from) return no_state_for(group, unbroken_from, plan.end);
    plan.first = std::min(plan.first, needed);
  }
  plan.certain_below = std::max(plan.certain_below, plan.first);
  return plan;
}

Configuration SurvivingLogs::recovered_members(const RecoveryPlan& plan,
                                               consensus::Member acceptor) const {
  Configuration next = plan.members;
  for (const SurvivingLog& log : logs_) {
    for (const Accept& accept : log.known.accepted) {
      if (!accept.value.follows(next.epoch)) continue;
      next.epoch = static_cast<std::uint32_t>(accept.value.id.sequence);
    }
  }
  ++next.epoch;
  next.from = plan.end;
  next.base = plan.first;
  acceptor.id = consensus::NodeId{consensus::kFirstAssignedId + next.epoch};
  next.acceptors = {acceptor};
  return next;
}

}  // namespace annulus::tools
