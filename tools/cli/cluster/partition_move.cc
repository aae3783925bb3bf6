#include "tools/cli/cluster/partition_move.h"

#include <cstdio>

#include "consensus/membership/partitions.h"
#include "node/config/partitions.h"
#include "node/config/program_name.h"
#include "node/server/health/cluster_verdict.h"
#include "node/server/health/second_site.h"
#include "tools/cli/cluster/merge_plan.h"
#include "tools/cli/cluster/server_groups.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

using consensus::PartitionMask;

PartitionMask left_by(PartitionMask moved, PartitionMask group) {
  return PartitionMask{raw(group) & raw(consensus::kAllSlices) & ~raw(moved)};
}

/// It rises in steps of a tenth, because each new text is printed as a line.
std::string copy_progress(const NodeReport& node, const ServerGroup& group) {
  if (node.standing != NodeState::kRecovers || group.used_bytes() == 0) return "";
  return ", " + std::to_string(10 * stored_bytes(node) / group.used_bytes() * 10) + " % copied";
}

}  // namespace

PartitionMove::PartitionMove(const Config& config, PartitionMask moved,
                             std::vector<NodeConfig> takers, const Patience& patience)
    : config_(config), patience_(patience), moved_(moved), takers_(std::move(takers)) {
  CHECK(!takers_.empty());
  for (NodeConfig& taker : takers_) taker.partitions = moved_;
}

int PartitionMove::run() {
  do {
    if (const std::optional<int> status = step()) return *status;
  } while (patience_.wait());
  print_error("the move has not finished: " + told_ +
              ". Run the same command again to continue it" + pending_request_lines(config_));
  return kNotDone;
}

bool PartitionMove::takes(const std::string& address) const {
  return std::ranges::any_of(takers_, [&](const NodeConfig& each) {
    return address == dataplane::to_string(each.address);
  });
}

/// Refuses a move before anything is changed for it.
Status PartitionMove::expect_possible(PartitionMask group) const {
  const std::string held = partitions_text(group);
  const bool any_stays = std::ranges::any_of(members_.replicas, [&](const ListedReplica& each) {
    return each.partitions == group && !takes(each.address);
  });
  if (group == moved_ && any_stays) {
    return Error{"partitions " + held +
                 " are all the partitions that their replicas hold. To move all of them, add the "
                 "new replicas with " +
                 program_name() + " cluster add, and then remove the old ones"};
  }
  if (group != moved_ && !is_run(left_by(moved_, group))) {
    return Error{
        "a replica must hold consecutive partitions, so move only the first or the last "
        "partitions of " +
        held};
  }
  if (group != moved_ && !any_stays) {
    return Error{"no replica would be left for the rest of partitions " + held +
                 "; list fewer replicas in --to"};
  }
  for (const NodeConfig& node : config_.cluster.nodes) {
    if (node.kind != NodeKind::kReplica) continue;
    const ListedReplica* const member = replica_at(node, members_);
    const bool of_group = member != nullptr && member->partitions == group;
    if (!of_group && !takes(dataplane::to_string(node.address))) continue;
    if (member != nullptr && !of_group) {
      return Error{node.name + " holds partitions " + partitions_text(member->partitions) +
                   ", unlike the first replica in --to; list new replicas and replicas that hold " +
                   held + ", or else all replicas of one neighbouring group"};
    }
    if (config_.cluster.durability == Durability::kDisk && node.directory.empty()) {
      return Error{config_.path + ": " + node.name +
                   " has no 'directory', but a move requires checkpoints on disk; set its "
                   "'directory' and restart it"};
    }
  }
  return {};
}

/// Takes the next step for the present members. Returns the exit status if none is left.
std::optional<int> PartitionMove::step() {
  auto members = members_now(config_);
  if (!members) return told_.empty() ? exit_status(members.error()) : tell(members.error().message);
  members_ = std::move(members).value();
  // A split that has begun may be called off, and then needs a new request.
  if (std::ranges::count(members_.operations, operation_) != 0) operation_ = new_operation();
  if (const ListedReplica* const first = replica_at(takers_.front(), members_)) {
    const PartitionMask group = first->partitions;
    is_merge_ = is_merge_ || !intersects(group, moved_);
    if (is_merge_) return merge_step(group);
  }
  const auto group = group_for(config_, takers_.front(), members_);
  if (!group) return exit_status(group.error());
  if (const Status possible = expect_possible(*group); !possible)
    return exit_status(possible.error());
  report_ = make_report(config_, ask_cluster(config_));
  for (const auto& [name, refused] : report_.refusals) {
    for (const RefusedPeer& each : refused) {
      if (!each.name.empty()) return tell("waiting: " + each.refusal);
    }
  }
  // Each change of replicas would call it off.
  if (another_moves(*group)) return wait_for_other_move();
  const std::vector<NodeReport>& nodes = report_.nodes;
  for (const NodeReport& node : nodes) {
    if (!takes(node.address) || node.is_member()) continue;
    if (node.standing == NodeState::kAwaitsAdmission) continue;
    return tell("waiting for " + node.name + " to start with joins = true");
  }
  consensus::Change change{.kind = consensus::JoinKind::kReplica};
  bool begun = true;
  for (const NodeConfig& taker : takers_) {
    const ListedReplica* const member = replica_at(taker, members_);
    if (member == nullptr) return admit(taker, *group);
    change.takers |= 1u << member->index;
    begun = begun && member->keeps == moved_;
  }
  if (const std::string waits = awaited(*group); !waits.empty()) return tell(waits);
  if (*group == moved_) return 0;
  tell(config_.cluster.durability == Durability::kDisk
           ? "all replicas have the state and are writing it to disk"
           : "all replicas have the state");
  if (begun) return {};
  change.verb = consensus::ChangeVerb::kMove;
  change.partitions = moved_;
  return ask(change);
}

/// The takers hold the partitions `group`, and are to hold the moved ones too.
std::optional<int> PartitionMove::merge_step(PartitionMask group) {
  report_ = make_report(config_, ask_cluster(config_));
  const std::vector<NodeReport>& nodes = report_.nodes;
  if (contains(group, moved_)) return 0;
  if (members_.merge.givers == moved_ && members_.merge.takers == group) {
    std::string text = "loading partitions " + partitions_text(moved_);
    for (const NodeReport& node : nodes) {
      if (node.merge == NodeReport::MergePart::kNone || node.problems.empty()) continue;
      text += "; " + node.problems[0];
    }
    return tell(text);
  }
  if (another_moves({})) return wait_for_other_move();
  const auto change = plan_merge(config_, takers_, moved_, members_, nodes);
  if (!change) return exit_status(change.error());
  for (const PartitionMask each : {group, moved_}) {
    if (const std::string waits = awaited(each); !waits.empty()) return tell(waits);
  }
  return ask(*change);
}

std::optional<int> PartitionMove::wait_for_other_move() {
  return tell("waiting for another move to finish; see " + program_name() + " cluster status");
}

bool PartitionMove::another_moves(PartitionMask group) const {
  return members_.merge.is_under_way() ||
         std::ranges::any_of(members_.replicas, [&](const ListedReplica& each) {
           const PartitionMask wanted = takes(each.address) ? moved_ : left_by(moved_, group);
           return each.is_splitting() && each.keeps != wanted;
         });
}

/// Names a replica of the group that does not execute exactly its partitions, or returns "".
std::string PartitionMove::awaited(PartitionMask partitions) const {
  const ServerGroups groups = server_groups(config_, report_);
  const auto group = std::ranges::find(groups, partitions, &ServerGroup::partitions);
  if (group == groups.end() || report_.members.epoch != members_.epoch) {
    return told_.empty() ? "waiting for a change of the members" : told_;
  }
  for (const NodeReport& node : group->replicas) {
    const std::string waits = "waiting for " + node.name;
    if (node.standing == NodeState::kSilent) return waits + " (silent); start it, or see its log";
    if (node.standing != NodeState::kExecutes)
      return waits + " (" + to_string(node.standing) + copy_progress(node, *group) + ")";
    if (partitions != consensus::kAllPartitions && node.told.partitions != partitions)
      return waits + " to drop its other partitions";
  }
  return "";
}

std::optional<int> PartitionMove::admit(const NodeConfig& taker, PartitionMask group) {
  tell("adding " + taker.name + ", which copies partitions " + partitions_text(group));
  const consensus::Change change{.operation = new_operation(),
                                 .verb = consensus::ChangeVerb::kAdd,
                                 .kind = consensus::JoinKind::kReplica,
                                 .comes = {.endpoint = taker.address},
                                 .partitions = group};
  const int status = carry_out(config_, change, patience_, members_);
  return status == 0 ? std::nullopt : std::optional(status);
}

/// It asks only once, so that a move never begins long after the checks of its step.
std::optional<int> PartitionMove::ask(consensus::Change change) {
  change.operation = operation_;
  const Result<bool> begun = attempt_change(config_, change, members_);
  if (!begun) return exit_status(begun.error());
  if (!*begun) return tell("the cluster has not begun the move, and the request has expired");
  return is_merge_ ? tell("loading partitions " + partitions_text(moved_)) : std::nullopt;
}

std::optional<int> PartitionMove::tell(const std::string& text) {
  if (text != told_ && shows_progress_) std::printf("%s\n", text.c_str());
  std::fflush(stdout);
  told_ = text;
  return {};
}

void await_merged_standbys(const Config& config, double seconds) {
  if (config.cluster.standbys.empty()) return;
  std::fputs("The merge is done. Waiting until the standbys have the merged state.\n", stderr);
  const SecondSite site = await_second_site(config, seconds);
  if (site.can_take_over()) return;
  std::fprintf(stderr, "warning: the second site cannot take over yet: %s\n",
               site.obstacle.c_str());
}

}  // namespace annulus::tools
