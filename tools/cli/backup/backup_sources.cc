#include "tools/cli/backup/backup_sources.h"

#include <algorithm>
#include <bit>

#include "node/config/partitions.h"

namespace annulus::tools {
namespace {

using consensus::PartitionMask;

/// A replica that runs out of memory ends with its whole server, and may have the only copy.
std::string memory_shortage(const NodeStatus& replica) {
  if (replica.has_room_for_copy()) return "";
  return replica.name + (replica.cannot_write ? " has a full disk" : " has no disk") +
         ", and only " + std::to_string(*replica.memory_free_bytes >> 20U) +
         " MiB of free memory for a copy of its " + std::to_string(replica.state_bytes() >> 20U) +
         " MiB; free memory on its machine, or raise the limit of its cgroup";
}

Error no_source_for(const std::string& what) {
  return Error{"no replica that has all of its state answers" + what +
               "; `cluster status` shows which are down or recover"};
}

/// Takes the first of `replicas` for each group.
Result<std::vector<BackupSource>> one_of_each_group(const ClusterConfig& cluster,
                                                    const std::vector<BackupSource>& replicas) {
  std::vector<BackupSource> sources;
  const std::uint32_t count = partition_count(cluster);
  if (has_slices(cluster) && replicas.empty()) return no_source_for("");
  for (std::uint32_t next = 0; count > 1 && next < count;) {
    const auto found = std::ranges::find(replicas, next, [](const BackupSource& each) {
      return static_cast<std::uint32_t>(std::countr_zero(raw(each.partitions)));
    });
    if (found == replicas.end()) {
      return no_source_for(" for partition " + std::to_string(next) + ", or partitions are moving");
    }
    sources.push_back(*found);
    next = static_cast<std::uint32_t>(std::bit_width(raw(found->partitions)));
  }
  // Where the state is not divided, replicas may still follow different parts of the order.
  for (const NodeConfig& node : cluster.nodes) {
    if (count > 1 || node.kind != NodeKind::kReplica ||
        std::ranges::count(sources, node.partitions, &BackupSource::partitions) != 0) {
      continue;
    }
    const auto found = std::ranges::find(replicas, node.partitions, &BackupSource::partitions);
    if (found == replicas.end()) return no_source_for("");
    sources.push_back(*found);
  }
  return sources;
}

/// Nothing can bring the groups to one instance, so they have to be at one already.
Result<std::vector<BackupSource>> furthest_at_one_instance(const ClusterConfig& cluster,
                                                           std::vector<BackupSource> replicas) {
  std::ranges::stable_sort(replicas, std::greater(), &BackupSource::position);
  if (auto any = one_of_each_group(cluster, replicas); !any) return any;
  std::string positions;
  for (const BackupSource& candidate : replicas) {
    std::vector<BackupSource> level = replicas;
    std::erase_if(level, [&](const auto& each) { return each.position != candidate.position; });
    if (auto sources = one_of_each_group(cluster, level)) return sources;
    positions += ", " + candidate.name + " at " + std::to_string(raw(candidate.position));
  }
  return Error{"the groups of replicas have stopped at different instances (" +
               positions.substr(2) +
               "), so no consistent backup is possible; start any acceptor that still has its "
               "log, from which they can catch up"};
}

bool is_coordinating(const NodeAnswer& node) { return node.told.coordinates; }

}  // namespace

std::vector<BackupSource> whole_replicas(const ClusterConfig& cluster,
                                         const ClusterAnswers& answers) {
  std::vector<BackupSource> replicas;
  for (const NodeAnswer& node : answers.nodes) {
    const auto address = dataplane::parse_endpoint(node.address);
    if (!address || !node.told.position || node.told.recovering) continue;
    const auto listed = std::ranges::find(cluster.nodes, *address, &NodeConfig::address);
    PartitionMask partitions =
        listed == cluster.nodes.end() ? consensus::kAllPartitions : listed->partitions;
    // A replica with slices names none before its first split.
    const auto held = raw(node.told.partitions.value_or(PartitionMask{}));
    if (cluster.partitions > 1 || (has_slices(cluster) && held != 0)) {
      partitions = PartitionMask{held & raw(consensus::first_partitions(partition_count(cluster)))};
    }
    const bool has_disk = cluster.durability == Durability::kDisk &&
                          (listed == cluster.nodes.end() ? node.told.checkpoint.has_value()
                                                         : !listed->directory.empty());
    replicas.push_back({node.told.name, *address, partitions,
                        consensus::Instance{*node.told.position}, has_disk,
                        memory_shortage(node.told)});
    if (node.told.build && node.told.supports) {
      replicas.back().build =
          recovery::ProgramBuild::of(*node.told.build, node.told.supports->newest);
    }
  }
  return replicas;
}

std::vector<recovery::ProgramBuild> builds_of(const std::vector<BackupSource>& replicas) {
  std::vector<recovery::ProgramBuild> builds;
  for (const BackupSource& each : replicas) {
    if (each.build && !std::ranges::contains(builds, *each.build)) builds.push_back(*each.build);
  }
  return builds;
}

bool has_quorum(const ClusterAnswers& answers) {
  std::size_t listed = 0;
  std::size_t voters = 0;
  for (const NodeAnswer& node : answers.nodes) {
    listed += node.kind == NodeKind::kAcceptor ? 1 : 0;
    voters += node.told.membership.standing == NodeState::kMember ? 1 : 0;
  }
  return 2 * voters > (answers.members ? answers.members->acceptors.size() : listed);
}

bool is_whole(const ClusterConfig& cluster, const ClusterAnswers& answers,
              const BackupSource& replica) {
  return std::ranges::count(whole_replicas(cluster, answers), replica.address,
                            &BackupSource::address) != 0;
}

Result<BackupPlan> plan_backup(const ClusterConfig& cluster, const ClusterAnswers& answers,
                               const SourceRanks& ranks, bool without_quorum) {
  if (has_quorum(answers)) {
    without_quorum = false;
    if (std::ranges::none_of(answers.nodes, is_coordinating)) {
      return Error{"no acceptor coordinates at the moment; see `cluster status`"};
    }
  } else if (!without_quorum) {
    return Error{
        "the cluster has no quorum, so it cannot agree on the instance of a backup; start more "
        "acceptors. If their votes are lost for good, --without-quorum saves what the surviving "
        "replicas have"};
  }
  std::vector<BackupSource> replicas = whole_replicas(cluster, answers);
  const auto rank_of = [&ranks](const BackupSource& replica) {
    const auto found = ranks.find(dataplane::to_string(replica.address));
    return found == ranks.end() ? 0 : found->second;
  };
  // The last replicas of a file are the least likely to share a server with the coordinator.
  std::ranges::reverse(replicas);
  std::ranges::stable_sort(replicas, {}, rank_of);
  std::stable_partition(replicas.begin(), replicas.end(),
                        [](const auto& each) { return each.shortage.empty(); });
  auto sources = without_quorum ? furthest_at_one_instance(cluster, std::move(replicas))
                                : one_of_each_group(cluster, replicas);
  if (!sources) return sources.error();
  for (const BackupSource& source : *sources) {
    if (!source.shortage.empty()) return Error{source.shortage};
  }
  BackupPlan plan{std::move(sources).value(), {}};
  for (const NodeAnswer& node : answers.nodes) {
    const auto address = dataplane::parse_endpoint(node.address);
    if (!without_quorum && address && node.kind == NodeKind::kAcceptor) {
      plan.acceptors.push_back(*address);
    }
  }
  return plan;
}

}  // namespace annulus::tools
