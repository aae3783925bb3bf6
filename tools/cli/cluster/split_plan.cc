#include "tools/cli/cluster/split_plan.h"

#include <strings.h>

#include <algorithm>
#include <bit>

#include "consensus/membership/partitions.h"
#include "node/config/program_name.h"
#include "tools/cli/cluster/member_changes.h"

namespace annulus::tools {
namespace {

using consensus::PartitionMask;

/// The lower half stays, because the first partition has what is not divided. The result is empty
/// for a single partition.
PartitionMask upper_half(PartitionMask group) {
  const std::uint64_t bits = raw(group) & raw(consensus::kAllSlices);
  return PartitionMask{bits & bits << (std::popcount(bits) + 1) / 2};
}

bool is_in_plan(const SplitPlan& plan, const std::string& server) {
  return std::ranges::count(plan.servers, server) != 0;
}

/// Returns the server of the file that a word of the command line stands for, or null.
const ServerConfig* listed_server(const ClusterConfig& cluster, const NewServer& given,
                                  const SplitPlan& plan) {
  if (!given.name.empty()) return cluster.find_server(given.name);
  for (const ServerConfig& server : cluster.servers) {
    // Servers on the loopback interface may share their host.
    if (strcasecmp(server.host.c_str(), given.host.c_str()) == 0 &&
        !has_acceptor(cluster, server.name) && !is_in_plan(plan, server.name)) {
      return &server;
    }
  }
  return cluster.find_server(given.host);
}

/// It skips the gaps that removed servers have left, whose data may still be on some disk.
std::string next_server_name(const ClusterConfig& cluster, const SplitPlan& plan) {
  constexpr std::size_t kNumberMax = 9'999;
  std::size_t number = kNumberMax;
  for (; number > cluster.servers.size(); --number) {
    const std::string name = "server" + std::to_string(number);
    if (cluster.find_server(name) != nullptr || is_in_plan(plan, name)) break;
  }
  return "server" + std::to_string(number + 1);
}

Status add_to_plan(const Config& config, NewServer server, SplitPlan& plan) {
  const ServerConfig* const listed = listed_server(config.cluster, server, plan);
  if (listed == nullptr) {
    if (server.name.empty()) server.name = next_server_name(config.cluster, plan);
    server.joins = true;
    server.has_acceptor = false;
    plan.tables.push_back(server);
    plan.servers.push_back(server.name);
    return {};
  }
  if (is_in_plan(plan, listed->name)) return Error{listed->name + " is named twice"};
  if (!server.name.empty() && strcasecmp(listed->host.c_str(), server.host.c_str()) != 0) {
    return Error{config.path + ": has a server '" + server.name +
                 "' with another host; choose a new name, or `cluster remove` that server first"};
  }
  const auto replica = find_replica(config, listed->name);
  if (!replica) return replica.error();
  if (has_acceptor(config.cluster, listed->name) || !(*replica)->joins) {
    return Error{listed->name +
                 " is not a new server with acceptor = false and joins = true. Name the hosts of "
                 "the new servers, and the group to divide with --group"};
  }
  plan.servers.push_back(listed->name);
  return {};
}

/// `joined` has some of the plan's servers. Those of an interrupted split are its newest members,
/// so a host that is named by mistake does not tear a group apart.
Status resume_split(const ServerGroup& joined, const MemberList& members, SplitPlan& plan) {
  std::vector<std::string> present;
  std::uint32_t oldest_taker = UINT32_MAX;
  std::uint32_t newest_other = 0;
  plan.group = {joined.partitions};
  for (std::size_t i = 0; i < joined.servers.size(); ++i) {
    const std::uint32_t id = *joined.replicas[i].id;
    if (is_in_plan(plan, joined.servers[i])) {
      present.push_back(joined.servers[i]);
      oldest_taker = std::min(oldest_taker, id);
      continue;
    }
    newest_other = std::max(newest_other, id);
    plan.group.servers.push_back(joined.servers[i]);
    plan.group.replicas.push_back(joined.replicas[i]);
  }
  const bool is_done = plan.group.servers.empty();
  plan.moved = is_done ? joined.partitions : upper_half(joined.partitions);
  if (plan.progress != SplitPlan::Progress::kNotBegun || !plan.tables.empty() ||
      oldest_taker < newest_other || plan.moved == PartitionMask{} ||
      (is_done && present.size() != plan.servers.size())) {
    return Error{
        present.front() + " is already in the group of " + joined.text() +
        ". Name only new servers, or exactly those of the split that is to be continued. If the "
        "group has got another server since then, `cluster remove` them and begin again"};
  }
  const auto takes = [&](const ListedReplica& each) { return each.keeps == plan.moved; };
  const bool divides = is_done || std::ranges::any_of(members.replicas, takes);
  plan.progress = divides ? SplitPlan::Progress::kDividing : SplitPlan::Progress::kCopying;
  return {};
}

Result<ServerGroup> group_to_divide(const Config& config, const ClusterReport& report,
                                    const std::string& name) {
  const ServerGroups groups = server_groups(config, report);
  if (!name.empty()) {
    const auto held = partitions_held_by(config, name, report.members);
    if (!held) return held.error();
    return *std::ranges::find(groups, *held, &ServerGroup::partitions);
  }
  return *std::ranges::max_element(groups, {},
                                   [](const ServerGroup& group) { return group.used_bytes(); });
}

Status expect_splittable(const Config& config, const MemberList& members, const SplitPlan& plan) {
  if (plan.moved == PartitionMask{}) {
    return Error{"the group of " + plan.group.text() +
                 " has a single partition, which cannot be divided; raise memory_mb, or name "
                 "another group with --group"};
  }
  if (Status idle = expect_no_move(members); !idle) return idle;
  if (Status working = plan.group.expect_working(); !working) return working;
  for (const NodeReport& node : plan.group.replicas) {
    const NodeConfig& replica = *config.cluster.find(node.name);
    if (config.cluster.durability != Durability::kDisk || !replica.directory.empty()) continue;
    return Error{config.path + ": " + replica.name +
                 " has no 'directory', but a split requires checkpoints on disk; set its "
                 "'directory' and restart it"};
  }
  NodeStatus limits;  // The new servers get a copy of this file.
  for (const ServiceConfig& service : config.cluster.services)
    limits.memory_mb[service.name] = service.memory_mb;
  if (Status fits = expect_room_for_copy(plan.group, plan.servers.front(), limits); !fits)
    return fits;
  const auto text = text_with_servers(config.path, plan.tables);
  return text ? Status() : Status(text.error());
}

}  // namespace

Result<SplitPlan> plan_split(const Config& config, const ClusterReport& report,
                             const std::vector<NewServer>& given, const std::string& group) {
  const MemberList& members = report.members;
  SplitPlan plan;
  for (const NewServer& server : given) {
    if (Status added = add_to_plan(config, server, plan); !added) return added.error();
  }
  for (const ServerGroup& each : server_groups(config, report)) {
    if (std::ranges::find_first_of(each.servers, plan.servers) == each.servers.end()) continue;
    if (Status resumed = resume_split(each, members, plan); !resumed) return resumed.error();
  }
  const auto chosen = group_to_divide(config, report, group);
  if (!chosen) return chosen.error();
  if (plan.progress == SplitPlan::Progress::kCopying && !group.empty() &&
      chosen->partitions != plan.group.partitions) {
    return Error{"these servers have joined the group of " + plan.group.text() +
                 "; leave out --group, or `cluster remove` them first"};
  }
  if (plan.progress != SplitPlan::Progress::kNotBegun) return plan;
  plan.group = *chosen;
  plan.moved = upper_half(chosen->partitions);
  if (Status possible = expect_splittable(config, members, plan); !possible)
    return possible.error();
  return plan;
}

Status expect_room_for_copy(const ServerGroup& group, const std::string& server,
                            const NodeStatus& told) {
  const std::string copies = server + " first copies the whole state of the group, which has ";
  for (const auto& [service, limit_mb] : told.memory_mb) {
    const std::uint64_t used = group.used_bytes(service);
    const std::uint64_t limit = limit_mb << 20U;
    // A full store exceeds its limit a little, and must still fit a server with the same limit.
    const auto& stores = group.replicas.front().told.stores;
    if (limit >= used || (stores.contains(service) && limit >= stores.at(service).limit_bytes))
      continue;
    return Error{copies + whole_mebibytes(used) + " in service '" + service +
                 "', but its file has memory_mb = " + std::to_string(limit_mb) +
                 "; raise that, and restart the server if it runs"};
  }
  // Blocks are partly filled, and a server has buffers.
  const std::uint64_t needed = group.used_bytes() + group.used_bytes() / 4;
  const std::uint64_t memory = told.memory_bytes.value_or(needed);
  if (memory >= needed) return {};
  return Error{copies + whole_mebibytes(group.used_bytes()) + " and needs " +
               whole_mebibytes(needed) + " of memory, but its machine or cgroup has " +
               whole_mebibytes(memory) + "; give it more, and restart it"};
}

}  // namespace annulus::tools
