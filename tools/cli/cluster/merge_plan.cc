#include "tools/cli/cluster/merge_plan.h"

#include <string>

#include "consensus/membership/partitions.h"
#include "node/config/partitions.h"
#include "tools/cli/cluster/member_changes.h"

namespace annulus::tools {
namespace {

using consensus::PartitionMask;

/// A bit for the index of each replica of the group.
std::uint32_t places_of(PartitionMask group, const MemberList& members) {
  std::uint32_t places = 0;
  for (const ListedReplica& each : members.replicas) {
    if (each.partitions == group) places |= 1U << each.index;
  }
  return places;
}

/// The rest of the limit is for the writes between the last check and the start of the merge.
constexpr std::uint64_t kMergedPercentMax = 90;

Status expect_room(const NodeStatus& taker, const NodeStatus& giver) {
  constexpr std::uint64_t kMebibyte = 1U << 20U;
  if (taker.cannot_merge) {
    return Error{
        "a service of this cluster is divided among partitions but stored as one unit, so groups "
        "of replicas cannot merge; the service has to implement ClassStorage"};
  }
  for (const auto& [service, store] : taker.stores) {
    const std::uint64_t both = store.used_bytes + giver.store(service).used_bytes;
    const std::uint64_t limit = store.limit_bytes;
    if (both == store.used_bytes || 100 * both <= kMergedPercentMax * limit) continue;
    return Error{"the two groups hold " + std::to_string((both + kMebibyte - 1) / kMebibyte) +
                 " MiB of service '" + service + "', and a replica's limit is " +
                 std::to_string(limit / kMebibyte) + " MiB, of which a merge may fill " +
                 std::to_string(kMergedPercentMax) +
                 " %; raise memory_mb on all replicas, or delete keys first"};
  }
  return {};
}

}  // namespace

Result<consensus::Change> plan_merge(const Config& config, const std::vector<NodeConfig>& takers,
                                     PartitionMask moved, const MemberList& members,
                                     const std::vector<NodeReport>& nodes) {
  const PartitionMask group = replica_at(takers.front(), members)->partitions;
  const std::string holds = takers.front().name + " holds partitions " + partitions_text(group);
  if (!is_run(PartitionMask{raw(group) | raw(moved)})) {
    return Error{holds + " and cannot take " + partitions_text(moved) +
                 ", because a replica must hold consecutive partitions"};
  }
  if (places_of(moved, members) == 0) {
    return Error{holds + " and can only take all partitions of a neighbouring group. To take " +
                 partitions_text(moved) + " alone, first move that to new replicas"};
  }
  consensus::Change change{.operation = new_operation(),
                           .verb = consensus::ChangeVerb::kMove,
                           .kind = consensus::JoinKind::kReplica,
                           .partitions = moved};
  for (const NodeConfig& taker : takers) {
    const ListedReplica* const member = replica_at(taker, members);
    change.takers |= member == nullptr ? ~0U : 1U << member->index;
    if (config.cluster.durability == Durability::kDisk && taker.directory.empty()) {
      return Error{config.path + ": " + taker.name +
                   " has no 'directory', but a move requires checkpoints on disk; set its "
                   "'directory' and restart it"};
    }
  }
  if (change.takers != places_of(group, members)) {
    return Error{holds + ", so --to must list all replicas that hold these, and no others"};
  }
  for (const NodeReport& node : nodes) {
    const std::string& held = node.partitions;
    if (held != partitions_text(group) && held != partitions_text(moved)) continue;
    if (!node.told.cannot_write) continue;
    return Error{node.name +
                 " cannot write its checkpoint, and the merge would wait for that; free space on "
                 "its disk first"};
  }
  // A replica that lags may hold less than the others of its group.
  for (const NodeReport& taker : nodes) {
    for (const NodeReport& giver : nodes) {
      if (taker.told.partitions != group || giver.told.partitions != moved) continue;
      if (Status fits = expect_room(taker.told, giver.told); !fits) return fits.error();
    }
  }
  return change;
}

}  // namespace annulus::tools
