#include "node/server/health/second_site.h"

#include <algorithm>
#include <bit>
#include <cstdio>
#include <filesystem>
#include <format>
#include <thread>

#include "node/assembly/member_addresses.h"
#include "node/assembly/restored_groups.h"
#include "node/config/partitions.h"
#include "node/config/standbys.h"
#include "node/server/health/node_faults.h"
#include "recovery/gauge_names.h"

namespace annulus::tools {
namespace {

using consensus::PartitionMask;

/// The alert AnnulusStandbyBehind has the same bound.
constexpr std::uint64_t kStandbyLagMsMax = 5'000;

/// Whether the fault puts the replica's state in doubt, or keeps it from giving that state.
bool prevents_promotion(const std::string& key) {
  const NodeFault* const fault = find_node_fault(key);
  return key.starts_with("history.") || key.starts_with("comparison.") ||
         key.starts_with("audit.") ||
         key == NodeFault{.figure = recovery::kOtherBuildGauge}.key() ||
         (fault != nullptr && fault->kind == NodeFault::Kind::kHungDisk);
}

StandbyReport report_standby(const ClusterConfig& cluster, const NodeConfig& table,
                             const ClusterAnswers& answers) {
  StandbyReport standby{*std::ranges::find(answers.nodes, table.name, &NodeAnswer::name)};
  if (!standby.has_status()) {
    standby.obstacle = standby.refusal.empty() ? "does not answer" : standby.refusal;
    return standby;
  }
  const bool first_site_runs = may_have_majority(answers);
  // The standby may run with another file than this one.
  standby.follows = standby.told.standby_partition.value_or(table.standby_partition);
  standby.partitions = standby_partitions(cluster, standby.told);
  standby.obstacle = standby_obstacle(standby.told, first_site_runs);
  if (!first_site_runs || !answers.members || !standby.obstacle.empty()) return standby;
  const std::uint64_t all = raw(consensus::first_partitions(partition_count(cluster)));
  for (const ListedReplica& member : answers.members->replicas) {
    const PartitionMask group{raw(member.partitions) & all};
    if ((raw(group) >> standby.follows & 1U) == 0) continue;
    if (!contains(standby.partitions, group)) {
      standby.obstacle = "has yet to fetch its group's partitions " + partitions_text(group);
    }
    standby.partitions = group;  // After a split, it is about to drop the others.
  }
  return standby;
}

/// Returns a standby of each group that has a promotable one.
std::map<PartitionMask, const StandbyReport*> promotable_groups(const SecondSite& site) {
  std::map<PartitionMask, const StandbyReport*> groups;
  for (const StandbyReport& each : site.standbys) {
    if (each.obstacle.empty()) groups[each.partitions] = &each;
  }
  return groups;
}

std::string uncovered_partition(const ClusterConfig& cluster, const SecondSite& site) {
  std::uint64_t held = 0;
  std::string reasons;
  for (const StandbyReport& each : site.standbys) {
    if (each.obstacle.empty()) held |= raw(each.partitions);
    if (!each.obstacle.empty()) reasons += "; " + each.name + " " + each.obstacle;
  }
  const auto missing = static_cast<std::uint32_t>(std::countr_one(held));
  if (missing >= partition_count(cluster)) return "";
  if (held == 0) return "no standby can be promoted" + reasons;
  if (reasons.empty()) reasons = std::format("; add one with standby_partition = {}", missing);
  return std::format("no standby can be promoted for partition {}{}", missing, reasons);
}

/// `used` has the bytes of each service in all groups.
std::string lack_of_room_to_join(const ClusterConfig& cluster, const SecondSite& site,
                                 const std::map<std::string, std::uint64_t>& used) {
  const std::size_t groups = promotable_groups(site).size();
  const std::size_t wanted = kRestoredGroupReplicasMin * groups;
  if (groups == 1 || promoted_servers(cluster, site).size() >= wanted) return "";
  for (const StandbyReport& each : site.standbys) {
    for (const auto& [service, store] : each.told.stores) {
      if (!store.memory_mb || !used.contains(service)) continue;
      if (used.at(service) <= *store.memory_mb << 20U) continue;
      return std::format(
          "a promotion would join the groups, which hold {} MiB of service '{}', but {} has "
          "memory_mb = {}; raise that and restart it, or run {} standbys",
          (used.at(service) >> 20U) + 1, service, each.name, *store.memory_mb, wanted);
    }
  }
  return "";
}

}  // namespace

std::string standby_obstacle(const NodeStatus& told, bool first_site_runs) {
  if (told.position.value_or(0) == 0 || told.recovering) return "does not have its whole state";
  const auto fault = std::ranges::find_if(told.faults, prevents_promotion);
  if (fault != told.faults.end()) return "has a fault: " + fault_sentence(*fault);
  if (!told.has_room_for_copy()) {
    return "can write no checkpoint, and has too little free memory for a copy of its state; free "
           "space on its disk";
  }
  if (!first_site_runs) return "";
  for (const auto& [service, store] : told.stores) {
    if (!store.memory_mb || store.limit_bytes <= *store.memory_mb << 20U) continue;
    return std::format(
        "has memory_mb = {} for service '{}', whose limit is {} MiB, and stops when the data "
        "outgrows it; raise that in its file, and restart it",
        *store.memory_mb, service, store.limit_bytes >> 20U);
  }
  if (told.standby_lag_ms.value_or(UINT64_MAX) <= kStandbyLagMsMax) return "";
  return (told.standby_lag_ms ? std::format("is {} s behind", *told.standby_lag_ms / 1'000)
                              : "has not caught up since it started") +
         "; check the link between the sites, and its log";
}

PartitionMask standby_partitions(const ClusterConfig& cluster, const NodeStatus& told) {
  return PartitionMask{raw(told.partitions.value_or(consensus::kAllPartitions)) &
                       raw(consensus::first_partitions(partition_count(cluster)))};
}

Config with_both_sites(const Config& config) {
  Config both = with_standbys(config);
  std::vector<NodeConfig>& nodes = both.cluster.nodes;
  for (const NodeConfig& standby : config.cluster.standbys) {
    for (const consensus::Member& each : remembered_acceptors(config.cluster, standby)) {
      if (std::ranges::contains(nodes, each.endpoint, &NodeConfig::address)) continue;
      nodes.push_back(
          {.kind = NodeKind::kAcceptor, .name = "-", .address = each.endpoint, .joins = true});
    }
  }
  return both;
}

StandbyChange after_move(PartitionMask moved, PartitionMask joined) {
  return [=](StandbyReport& standby) {
    const PartitionMask both{raw(moved) | raw(joined)};
    if (!intersects(standby.partitions, both)) return;
    const bool moves = raw(joined) != 0 || (raw(moved) >> standby.follows & 1U) != 0;
    standby.partitions = moves ? both : PartitionMask{raw(standby.partitions) & ~raw(moved)};
  };
}

SecondSite judge_second_site(const Config& config, const ClusterAnswers& answers,
                             const StandbyChange& change) {
  const ClusterConfig& cluster = config.cluster;
  SecondSite site;
  for (const NodeConfig& table : cluster.standbys) {
    site.standbys.push_back(report_standby(cluster, table, answers));
  }
  std::map<std::string, std::uint64_t> used;
  for (const auto& [partitions, standby] : promotable_groups(site)) {
    for (const auto& [service, store] : standby->told.stores) used[service] += store.used_bytes;
  }
  for (StandbyReport& each : site.standbys) {
    if (change && each.obstacle.empty()) change(each);
  }
  site.obstacle = uncovered_partition(cluster, site);
  // On the day, the promotion goes by the file, which may allow more memory than the standbys have.
  if (site.can_take_over() && may_have_majority(answers)) {
    site.obstacle = lack_of_room_to_join(cluster, site, used);
  }
  if (!site.can_take_over()) return site;
  if (const auto file = plan_promotion(config, site); !file) {
    site.obstacle = "the file cannot be converted for a promotion: " + file.error().message;
  }
  return site;
}

/// A server that is down can join later, but only if the others can serve without it.
std::vector<NewServer> promoted_servers(const ClusterConfig& cluster, const SecondSite& site) {
  std::vector<NewServer> servers;
  std::vector<NewServer> silent;
  for (const ServerConfig& server : cluster.standby_servers) {
    if (server.host.empty()) continue;
    const auto standby = std::ranges::find(site.standbys, server.nodes.front(), &NodeAnswer::name);
    const bool answers = standby->has_status() || !standby->refusal.empty();
    (answers ? servers : silent).push_back({server.name, server.host});
  }
  const bool may_lack_group = promotable_groups(site).size() > 1 && silent.size() > 1;
  const bool can_do_without = servers.size() > silent.size() && !may_lack_group;
  if (can_do_without || servers.empty()) servers.append_range(silent);
  return servers;
}

Result<RestoredFile> plan_promotion(const Config& config, const SecondSite& site) {
  std::vector<NewServer> servers = promoted_servers(config.cluster, site);
  if (servers.empty()) {
    return Error{config.path + ": has no server with a 'host' and standby = true; add one"};
  }
  recovery::Manifest manifest;
  for (const auto& group : promotable_groups(site)) manifest.groups.push_back({group.first});
  if (manifest.groups.empty()) manifest.groups.push_back({consensus::kAllPartitions});
  return plan_restored_file(config, manifest, std::move(servers),
                            std::filesystem::path(config.path).parent_path(), ServiceNames::kAny);
}

SecondSite await_second_site(const Config& config, double seconds, const StandbyChange& change) {
  const auto until = std::chrono::steady_clock::now() + std::chrono::duration<double>(seconds);
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(250))) {
    SecondSite site = judge_second_site(config, ask_both_sites(config), change);
    if (site.can_take_over() || std::chrono::steady_clock::now() >= until) return site;
  }
}

Status expect_second_site(const Config& config, const std::string& operation, bool is_ignored,
                          const StandbyChange& change) {
  if (config.cluster.standbys.empty()) return {};
  // A standby may have been restarted, or been given a file, a moment ago.
  const SecondSite site = await_second_site(config, is_ignored ? 0 : 2, change);
  const std::string useless =
      "the second site could not take over after " + operation + ": " + site.obstacle;
  if (!site.can_take_over() && !is_ignored) {
    return Error{useless + ".\nCorrect that first, or repeat the command with " +
                 kIgnoreStandbysFlag};
  }
  if (!site.can_take_over()) std::fprintf(stderr, "warning: %s\n", useless.c_str());
  for (const StandbyReport& each : site.standbys) {
    if (!site.can_take_over() || each.obstacle.empty()) continue;
    std::fprintf(stderr, "warning: the standby %s %s\n", each.name.c_str(), each.obstacle.c_str());
  }
  return {};
}

}  // namespace annulus::tools
