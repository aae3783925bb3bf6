// `annulus cluster merge`: moves all keys of one group to a neighbouring one, and removes the
// emptied servers. A repeated command continues from where the cluster and the file are.
#include <CLI/CLI.hpp>
#include <bit>
#include <cstdio>

#include "consensus/membership/partitions.h"
#include "node/server/health/second_site.h"
#include "tools/cli/cluster/merge_plan.h"
#include "tools/cli/cluster/partition_move.h"
#include "tools/cli/cluster/server_change.h"
#include "tools/cli/cluster/server_groups.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

using consensus::PartitionMask;

struct MergeArguments {
  std::string file;
  std::string server;
  std::string into;
  double seconds = 3'600;
  bool dry_run = false;
  bool ignores_standbys = false;
};

/// Returns null if the servers have left their group already.
Result<const ServerGroup*> choose_givers(const std::string& name, const Config& config,
                                         const ServerGroups& groups, const MemberList& members) {
  const ServerGroup* givers = nullptr;
  if (name.empty()) {
    // With a default, a repeated command would merge a further group.
    if (groups.size() > 2) {
      print_server_groups(groups);
      return Error{"name a server of the group that is to be removed"};
    }
    if (groups.size() == 2) givers = &groups.back();
  } else if (const auto replica = find_replica(config, name); !replica) {
    return replica.error();
  } else if (const auto held = partitions_held_by(config, name, members)) {
    if (groups.size() == 1)
      return Error{"the cluster has only one group; to take out a server, use `cluster remove`"};
    givers = &*std::ranges::find(groups, *held, &ServerGroup::partitions);
  }
  if (givers == nullptr) return givers;
  for (const std::string& server : givers->servers) {
    if (!has_acceptor(config.cluster, server)) continue;
    return Error{"a merge removes the servers of a group, but " + server +
                 " runs an acceptor. Name a server of another group, or take away only the keys "
                 "with `cluster move`"};
  }
  return givers;
}

/// By default they are the neighbour with fewer partitions, which usually undoes the latest split.
Result<const ServerGroup*> choose_takers(const std::string& name, const Config& config,
                                         const ServerGroups& groups, const ServerGroup& givers,
                                         const MemberList& members) {
  PartitionMask wanted = consensus::kAllPartitions;
  if (members.merge.givers == givers.partitions) {
    wanted = members.merge.takers;
  } else if (!name.empty()) {
    const auto held = partitions_held_by(config, name, members);
    if (!held) return held.error();
    wanted = *held;
  }
  const ServerGroup* takers = nullptr;
  for (const ServerGroup& group : groups) {
    if (std::abs(&group - &givers) != 1 || !contains(wanted, group.partitions)) continue;
    if (takers == nullptr ||
        std::popcount(raw(group.partitions)) < std::popcount(raw(takers->partitions)))
      takers = &group;
  }
  if (takers != nullptr) return takers;
  print_server_groups(groups);
  return Error{"--into must name a server of the group just before or after that of " +
               givers.servers.front() + ", because a group holds consecutive partitions"};
}

std::vector<NodeConfig> tables_of_group(const Config& config, const ServerGroup& group) {
  std::vector<NodeConfig> tables;
  for (const NodeReport& node : group.replicas) tables.push_back(*config.cluster.find(node.name));
  return tables;
}

Status expect_mergeable(const Config& config, const ServerGroup& givers, const ServerGroup& takers,
                        const ClusterReport& report) {
  const MemberList& members = report.members;
  if (members.merge.givers == givers.partitions) return {};
  if (Status idle = expect_no_move(members); !idle) return idle;
  for (const ServerGroup* group : {&givers, &takers}) {
    if (Status working = group->expect_working(); !working) return working;
  }
  const auto change =
      plan_merge(config, tables_of_group(config, takers), givers.partitions, members, report.nodes);
  return change ? Status() : Status(change.error());
}

/// The cluster finishes a merge by itself, so an interrupted command leaves such tables behind.
std::vector<std::string> emptied_servers(const Config& config, const MemberList& members) {
  std::vector<std::string> names;
  for (const ServerConfig& server : config.cluster.servers) {
    if (server.host.empty() || has_acceptor(config.cluster, server.name)) continue;
    if (!partitions_held_by(config, server.name, members)) names.push_back(server.name);
  }
  return names;
}

int remove_emptied(const MergeArguments& arguments, const Config& config,
                   const std::vector<std::string>& names) {
  if (names.empty()) return 0;
  if (arguments.dry_run) {
    std::printf("Without --dry-run, this would remove %s.\n", server_list(names).c_str());
    return 0;
  }
  for (const std::string& name : names) {
    const ServerConfig* const server = config.cluster.find_server(name);
    forget_server(config, server != nullptr ? *server : ServerConfig{name, {}});
  }
  std::printf(
      "Empty their data directories, and copy %s to the other servers. They need no restart.\n",
      config.path.c_str());
  return 0;
}

int merge_groups(const MergeArguments& arguments, const Config& config) {
  const auto report = report_for_regrouping(config);
  if (!report) return exit_status(report.error());
  const MemberList& members = report->members;
  const ServerGroups groups = server_groups(config, *report);
  const auto chosen = choose_givers(arguments.server, config, groups, members);
  if (!chosen) return exit_status(chosen.error());
  if (*chosen == nullptr) {
    print_server_groups(groups);
    return remove_emptied(arguments, config, emptied_servers(config, members));
  }
  const ServerGroup& givers = **chosen;
  const auto takers = choose_takers(arguments.into, config, groups, givers, members);
  if (!takers) return exit_status(takers.error());
  if (const Status possible = expect_mergeable(config, givers, **takers, *report); !possible)
    return exit_status(possible);
  if (expect_no_move(members)) {
    const Status follows = expect_second_site(config, "the merge", arguments.ignores_standbys,
                                              after_move(givers.partitions, (*takers)->partitions));
    if (!follows) return exit_status(follows);
  }
  std::printf("The group of %s gives all its keys to %s.\n", givers.text().c_str(),
              (*takers)->text().c_str());
  std::fflush(stdout);
  if (!arguments.dry_run) {
    PartitionMove move(config, givers.partitions, tables_of_group(config, **takers),
                       Patience(arguments.seconds));
    if (const int status = move.run()) return status;
    print_server_groups(server_groups(config, move.report()));
    if (!arguments.ignores_standbys) await_merged_standbys(config, arguments.seconds);
  }
  return remove_emptied(arguments, config, givers.servers);
}

}  // namespace

void add_merge_command(CLI::App& cluster, int& status) {
  auto arguments = std::make_shared<MergeArguments>();
  CLI::App* const merge = cluster.add_subcommand(
      "merge", "Move all keys of a group to its neighbour, and remove its servers");
  merge
      ->add_option("server", arguments->server,
                   "A server of the group to remove (default: the second of two groups)")
      ->check([](const std::string& word) { return word.empty() ? "must not be empty" : ""; });
  merge->add_option("--into", arguments->into,
                    "A server of the group that takes the keys (default: the smaller neighbour)");
  merge->add_flag("--dry-run", arguments->dry_run, "Only check, and print what would be done");
  merge->add_option("--seconds", arguments->seconds, "Seconds to wait for the merge")
      ->capture_default_str();
  add_ignore_standbys_flag(*merge, arguments->ignores_standbys);
  add_config_option(*merge, arguments->file);
  merge->callback([arguments, &status] {
    const Result<Config> config = load_config(arguments->file, ServiceNames::kAny);
    status = config ? merge_groups(*arguments, *config) : exit_status(config.error());
  });
}

}  // namespace annulus::tools
