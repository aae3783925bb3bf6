#include "tools/cli/cluster/server_change.h"

#include <algorithm>
#include <cstdio>
#include <format>

#include "dataplane/quoting.h"
#include "node/config/config_edits.h"
#include "node/config/program_name.h"
#include "node/config/standbys.h"
#include "node/server/survey/cluster_answers.h"
#include "tools/cli/cluster/server_groups.h"

namespace annulus::tools {
namespace {

/// `name` is that of a server or of a node.
bool is_named_by(const Config& config, const NodeConfig& node, const std::string& name) {
  const ServerConfig* const server = config.cluster.server_of(node.name);
  return node.name == name || (server != nullptr && server->name == name);
}

}  // namespace

Status expect_server(const Config& config, const std::string& name) {
  if (name.empty() || config.cluster.find_server(name) != nullptr) return {};
  if (is_standby(config.cluster, name)) {
    return Error{name + " is a standby, and so no member; just start or stop it"};
  }
  std::string names;
  for (const ServerConfig& server : config.cluster.servers) {
    names += (names.empty() ? "; its servers are: " : ", ") + server.name;
  }
  return Error{
      config.path + ": has no server '" + name + "'" + names +
      ". If it was added on another machine, use that file. Adding a new one needs --host"};
}

Status expect_current_file(const Config& config, const MemberList& members) {
  const auto address_of = [](const NodeConfig& node) { return dataplane::to_string(node.address); };
  std::vector<ListedMember> all = members.acceptors;
  all.insert(all.end(), members.replicas.begin(), members.replicas.end());
  for (const auto& [id, address] : all) {
    if (std::ranges::count(config.cluster.nodes, address, address_of) != 0) continue;
    return Error{config.path + ": is outdated, because it lacks the member at " + address +
                 "; first copy the file from the machine on which that was added"};
  }
  return {};
}

Status expect_replaceable(const Config& config, const Succession& names,
                          const MemberList& members) {
  for (const NodeConfig& node : config.cluster.nodes) {
    if (!is_named_by(config, node, names.leaving) || member_at(node, members) == nullptr) continue;
    if (const ListedReplica* const replica = replica_at(node, members)) {
      if (std::ranges::count(members.replicas, replica->partitions, &ListedReplica::partitions) > 1)
        continue;
      // One that is lost can be replaced, as long as the logs reach back to the start.
      const ClusterAnswers answers = ask_cluster(config);
      if (!std::ranges::find(answers.nodes, node.name, &NodeAnswer::name)->has_status()) continue;
    } else if (members.acceptors.size() > 1) {
      continue;
    }
    return Error{std::format(
        "{} cannot be replaced in one step, because {} is the only {}. First add {} with `cluster "
        "add`, and then take {} out with `cluster remove`",
        names.leaving, node.name,
        node.kind == NodeKind::kAcceptor ? "acceptor" : "replica of its group", names.joining,
        names.leaving)};
  }
  return {};
}

/// Every copy of the file has the founders that are still members.
bool may_lose_standbys(const Config& config, const std::string& leaving,
                       const MemberList& members) {
  bool does_acceptor_leave = false;
  for (const NodeConfig& node : config.cluster.nodes) {
    if (node.kind != NodeKind::kAcceptor || member_at(node, members) == nullptr) continue;
    const bool leaves = is_named_by(config, node, leaving);
    if (!leaves && !node.joins) return false;
    does_acceptor_leave |= leaves;
  }
  return does_acceptor_leave;
}

Result<std::vector<Succession>> plan_server_change(const Config& config, const Succession& servers,
                                                   const MemberList& members) {
  const ServerConfig* const successor = config.cluster.find_server(servers.joining);
  if (successor != nullptr && !successor->host.empty() &&
      has_acceptor(config.cluster, servers.leaving) &&
      !has_acceptor(config.cluster, servers.joining)) {
    return Error{servers.joining + " has no acceptor, so it cannot replace " + servers.leaving +
                 "; name a new server"};
  }
  std::vector<Succession> steps;
  for (const NodeKind kind : {NodeKind::kReplica, NodeKind::kAcceptor}) {
    std::vector<std::string> leaving;
    std::vector<std::string> joining;
    bool has_joined = false;
    for (const NodeConfig& node : config.cluster.nodes) {
      const ServerConfig* const server = config.cluster.server_of(node.name);
      if (node.kind != kind || server == nullptr) continue;
      const bool is_member = member_at(node, members) != nullptr;
      if (server->name == servers.leaving && is_member) leaving.push_back(node.name);
      if (server->name == servers.joining && !is_member) joining.push_back(node.name);
      if (server->name == servers.joining && is_member) has_joined = true;
    }
    if (has_joined && joining.empty() && !leaving.empty()) {
      return Error{servers.joining + " is a member already, so it cannot replace " +
                   servers.leaving + "; name a new server, or use `cluster remove`"};
    }
    const std::size_t count = std::max(leaving.size(), joining.size());
    leaving.resize(count);
    joining.resize(count);
    for (std::size_t i = 0; i < count; ++i) steps.push_back({leaving[i], joining[i]});
  }
  return steps;
}

bool await_joining_nodes(const Config& config, const std::string& server,
                         const std::vector<Succession>& steps, const Patience& patience) {
  const auto all_answer = [&] {
    return std::ranges::none_of(ask_cluster(config).nodes, [&](const NodeAnswer& node) {
      return !node.has_status() && std::ranges::count(steps, node.name, &Succession::joining) != 0;
    });
  };
  if (server.empty() || all_answer()) return true;
  std::fprintf(stderr,
               "Waiting for %s; you may press Ctrl-C, and repeat this command later.\nCopy the "
               "folder of %s to its machine, and start it there with one "
               "of:\n  systemctl enable --now annulus%s@%s\n  %s node --config %s --name %s "
               "--auto\n",
               server.c_str(), config.path.c_str(),
               config.cluster.transport == TransportKind::kDpdk ? "-dpdk" : "", server.c_str(),
               program_name().c_str(), shell_path(config.path).c_str(), server.c_str());
  while (patience.wait()) {
    if (all_answer()) return true;
  }
  return false;
}

void forget_server(const Config& config, const ServerConfig& server) {
  const Status deleted = server.host.empty() ? Status(Error{"its nodes have their own tables"})
                                             : delete_server_table(config.path, server.name);
  std::fprintf(stderr, "%s is no longer a member. Stop it, and disable its unit.\n",
               server.name.c_str());
  if (deleted) return;
  std::fprintf(stderr, "Delete it from %s yourself (%s).\n", config.path.c_str(),
               deleted.error().message.c_str());
}

}  // namespace annulus::tools
