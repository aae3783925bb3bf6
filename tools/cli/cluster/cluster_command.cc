// `annulus cluster`: checks the health of a cluster, and changes its members.
#include <strings.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>

#include "node/config.h"
#include "node/config/config_edits.h"
#include "node/config/partitions.h"
#include "node/server/health/cluster_verdict.h"
#include "node/server/health/second_site.h"
#include "node/server/status/status_json.h"
#include "node/server/survey/cluster_answers.h"
#include "node/server/telemetry/telemetry.h"
#include "tools/cli/cluster/cluster_report_text.h"
#include "tools/cli/cluster/keep_command.h"
#include "tools/cli/cluster/member_changes.h"
#include "tools/cli/cluster/server_change.h"
#include "tools/cli/cluster/server_groups.h"
#include "tools/cli/cluster/tag_commands.h"
#include "tools/cli/cluster/upgrade_command.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

using consensus::Change;
using consensus::ChangeVerb;

// Exit statuses, for scripts.
constexpr int kUnanswered = 1;
constexpr int kNoSecondSite = 6;

constexpr double kNodeChangeSeconds = 10;
/// The operator may still have to copy the files, and to start the server.
constexpr double kServerChangeSeconds = 600;

struct ClusterArguments {
  std::string file;
  Succession names;
  NewServer table;
  std::string group;  // a server of the group that an added one joins
  std::uint64_t operation = 0;
  std::optional<double> seconds;
  bool json = false;
  bool check = false;
  bool ignores_standbys = false;
};

std::string no_answer_text(const Config& config) {
  return config.path +
         ": the state of the cluster is unknown: none of its acceptors answers, nor any other "
         "node, neither at its address nor on this machine at " +
         telemetry_path(config.process.runtime, "NAME") +
         (config.cluster.transport == TransportKind::kDpdk
              ? "; run this on a server whose nodes run, as their user or as root; if their "
                "sockets are elsewhere, set 'runtime' in [process]"
              : "; check that they are running and that this machine can reach their network");
}

int show_status(const ClusterArguments& arguments, const Config& config) {
  ClusterReport report = current_report(config);
  if (!config.cluster.standbys.empty()) report.second_site = await_second_site(config, 0);
  const std::vector<NodeReport>& nodes = report.nodes;
  const bool answered = std::any_of(nodes.begin(), nodes.end(), [](const NodeReport& node) {
    return node.kind == NodeKind::kAcceptor && node.has_status();
  });
  const bool nothing_known = std::ranges::all_of(
      nodes, [](const NodeReport& node) { return node.standing == NodeState::kUnknown; });
  if (arguments.json) {
    std::printf("%s\n", write_status(report).c_str());
  } else if (!nothing_known) {
    print_report(report);
    std::printf("%s\n", versions_line(config, report).c_str());
  }
  if (!arguments.json && report.second_site) print_second_site(*report.second_site);
  if (nothing_known) {
    print_error(no_answer_text(config));
    return kUnanswered;
  }
  if (!answered && config.cluster.mode != Mode::kClientServer) {
    print_error(config.path +
                ": none of its acceptors answers, neither at its address nor on this machine at " +
                telemetry_path(config.process.runtime, "NAME") +
                "; check that they are running and that this machine can reach their network");
    return kUnanswered;
  }
  if (arguments.operation != 0) {
    const auto& done = report.members.operations;
    const bool found = std::find(done.begin(), done.end(), arguments.operation) != done.end();
    if (!arguments.json) {
      std::printf("operation %llu: %s\n", static_cast<unsigned long long>(arguments.operation),
                  found ? "done" : "not done, or older than the last eight operations");
    }
    if (!found) return kNotDone;
  }
  if (!arguments.check) return 0;
  if (!report.is_healthy()) return unhealthy_exit_status(report);
  return !report.second_site || report.second_site->can_take_over() ? 0 : kNoSecondSite;
}

/// Once logs do not reach back to the start, a replica's disk may have the only state. Another one
/// has to have it, or to be about to: for that the coordinator waits by itself.
Status expect_other_disk(const Config& config, const NodeConfig& goes,
                         const ClusterReport& report) {
  if (config.cluster.durability != Durability::kDisk) return {};
  if (report.floor == raw(consensus::kFirstInstance)) return {};
  const std::vector<NodeReport>& nodes = report.nodes;
  const auto own = std::ranges::find(nodes, goes.name, &NodeAnswer::name);
  bool runs = false;
  bool writes = false;
  for (const NodeReport& node : nodes) {
    if (node.kind != NodeKind::kReplica) continue;
    if (own != nodes.end() && node.partitions != own->partitions) continue;
    const bool has = node.follows_order();
    runs |= has;
    if (node.name == goes.name || (!has && node.standing != NodeState::kRecovers)) continue;
    const NodeConfig* const listed = config.cluster.find(node.name);
    const bool diskless = listed != nullptr && listed->directory.empty();
    writes |= !diskless && !node.told.cannot_write;
  }
  if (runs && writes) return {};
  if (runs) {
    return Error{
        goes.name +
        " cannot be removed: no other running replica can write the state to a disk. First start "
        "or add one with a 'directory' that has free space, and wait until " +
        program_name() + " cluster status says that it executes"};
  }
  return Error{
      goes.name +
      " cannot be removed: no running replica has the state, so its disk may have the only copy. "
      "Start it, and wait until " +
      program_name() + " cluster status says that another one executes"};
}

/// Of a divided state: a replica goes only while another one executes its partitions, and who comes
/// in its place has the same. Else the change would wait, and be made once the last one is down.
Status expect_spare(const Config& config, const NodeConfig& goes, const Change& change,
                    const MemberList& best) {
  if (goes.kind != NodeKind::kReplica || change.verb == ChangeVerb::kAdd) return {};
  const bool divided = config.cluster.partitions > 1 || has_several_groups(config, best);
  if (!divided && config.cluster.durability != Durability::kDisk) return {};
  const ClusterReport report = make_report(config, ask_cluster(config));
  if (!divided) return expect_other_disk(config, goes, report);
  const std::string held = partitions_text(replica_at(goes, best)->partitions);
  if (change.verb == ChangeVerb::kReplace && partitions_text(change.partitions) != held) {
    return Error{goes.name + " holds partitions " + held +
                 "; give its replacement the same 'partitions'"};
  }
  for (const NodeReport& node : report.nodes) {
    const bool like = node.name != goes.name && node.partitions == held;
    if (like && node.standing == NodeState::kExecutes)
      return expect_other_disk(config, goes, report);
  }
  return Error{goes.name + " cannot be removed: no other replica executes partitions " + held +
               ". Start one, or add one, and wait until " + program_name() +
               " cluster status says that it executes"};
}

Result<Change> make_change(const Succession& nodes, const std::string& peer,
                           std::uint64_t operation, const Config& config, const MemberList& best) {
  const ChangeVerb verb = nodes.verb();
  const auto node = find_member(config, verb == ChangeVerb::kAdd ? nodes.joining : nodes.leaving);
  if (!node) return node.error();
  Change change;
  change.verb = verb;
  change.kind = (*node)->kind == NodeKind::kAcceptor ? consensus::JoinKind::kAcceptor
                                                     : consensus::JoinKind::kReplica;
  change.operation = operation;
  if (verb != ChangeVerb::kAdd) {
    const ListedMember* const member = member_at(**node, best);
    if (member == nullptr) {
      return Error{nodes.leaving + ", at " + dataplane::to_string((*node)->address) +
                   ", is not a member; see " + program_name() + " cluster status"};
    }
    change.member = member->id;
  }
  const NodeConfig* comes = *node;
  if (verb == ChangeVerb::kReplace) {
    const auto other = find_member(config, nodes.joining);
    if (!other) return other.error();
    if ((*other)->kind != (*node)->kind) {
      return Error{nodes.joining + " is " + with_article((*other)->kind) + ", " + nodes.leaving +
                   " " + with_article((*node)->kind)};
    }
    comes = *other;
  }
  change.comes.endpoint = comes->address;
  if (verb != ChangeVerb::kRemove) {
    const auto group =
        group_to_join(config, *comes, verb == ChangeVerb::kAdd ? peer : nodes.leaving, best);
    if (!group) return group.error();
    change.partitions = *group;
  }
  if (const Status spare = expect_spare(config, **node, change, best); !spare) return spare.error();
  return change;
}

/// Makes the changes in turn. The last one has the id that the operator has given.
int change_nodes(const ClusterArguments& arguments, const Config& config,
                 const std::vector<Succession>& steps, const Patience& patience,
                 MemberList members) {
  std::uint64_t operation = arguments.operation;
  for (const Succession& step : steps) {
    const bool is_given = arguments.operation != 0 && &step == &steps.back();
    operation = is_given ? arguments.operation : new_operation();
    const auto change = make_change(step, arguments.group, operation, config, members);
    if (!change) return exit_status(change.error());
    if (const int status = carry_out(config, *change, patience, members)) return status;
    if (arguments.json) continue;
    std::printf("operation %llu: done, configuration %u in force from instance %llu\n",
                static_cast<unsigned long long>(operation), members.epoch,
                static_cast<unsigned long long>(members.from));
  }
  if (arguments.json) {
    std::printf("{\"members\":%s,\"operation\":%llu}\n", write_status(members).c_str(),
                static_cast<unsigned long long>(operation));
  }
  std::fflush(stdout);
  return 0;
}

/// Returns the configuration with the joining server, whose table it first writes if that is new.
Result<Config> with_joining_server(const ClusterArguments& arguments, const Config& config,
                                   const MemberList& members) {
  NewServer table = arguments.table;
  table.name = arguments.names.joining;
  table.joins = true;
  const std::string& model = arguments.group.empty() ? arguments.names.leaving : arguments.group;
  table.has_acceptor = model.empty() || has_acceptor(config.cluster, model);
  if (table.host.empty()) {
    if (Status known = expect_server(config, table.name); !known) return known.error();
    return config;
  }
  if (const ServerConfig* const listed = config.cluster.find_server(table.name)) {
    if (strcasecmp(listed->host.c_str(), table.host.c_str()) == 0) return config;
    return Error{config.path + ": has a server '" + table.name +
                 "' with another host; choose a new name, or `cluster remove` that server first"};
  }
  if (Status current = expect_current_file(config, members); !current) return current.error();
  if (Status added = append_server_table(config.path, table); !added) return added.error();
  std::fprintf(stderr, "Added %s to %s.\n", table.name.c_str(), config.path.c_str());
  return load_config(config.path, ServiceNames::kAny);
}

int change_servers(const ClusterArguments& arguments, const Config& before,
                   const MemberList& members) {
  const Succession& names = arguments.names;
  if (const Status known = expect_server(before, names.leaving); !known) return exit_status(known);
  if (const ServerConfig* const leaving = before.cluster.find_server(names.leaving)) {
    if (const Status cancelled = cancel_admission(before, *leaving); !cancelled)
      return exit_status(cancelled);
  }
  const Result<Config> config = with_joining_server(arguments, before, members);
  if (!config) return exit_status(config.error());
  const auto steps = plan_server_change(*config, names, members);
  if (!steps) return exit_status(steps.error());
  const Patience patience(arguments.seconds.value_or(kServerChangeSeconds));
  if (!await_joining_nodes(*config, names.joining, *steps, patience)) {
    print_error(names.joining +
                " does not answer, so the members are unchanged. Start it and repeat this command, "
                "or take it out of the file with `cluster remove`");
    return kNotDone;
  }
  // A member may have got another id during the wait.
  const auto present = members_now(*config);
  if (!present) return exit_status(present.error());
  if (const int status = change_nodes(arguments, *config, *steps, patience, *present))
    return status;
  if (!names.joining.empty()) std::fprintf(stderr, "%s is a member.\n", names.joining.c_str());
  if (!names.leaving.empty()) forget_server(*config, *config->cluster.find_server(names.leaving));
  std::fprintf(stderr, "Copy %s to the other servers. They need no restart.\n",
               config->path.c_str());
  return 0;
}

int change_members(const ClusterArguments& arguments, const Config& config) {
  const auto members = members_now(config);
  if (!members) return exit_status(members.error());
  const Succession& names = arguments.names;
  if (!arguments.group.empty()) {
    const auto group = partitions_held_by(config, arguments.group, *members);
    if (!group) return exit_status(group.error());
  }
  if (names.verb() == ChangeVerb::kReplace) {
    const Status possible = expect_replaceable(config, names, *members);
    if (!possible) return exit_status(possible);
  }
  if (may_lose_standbys(config, names.leaving, *members)) {
    const Status follows = expect_second_site(config, "the change", arguments.ignores_standbys);
    if (!follows) return exit_status(follows);
  }
  const std::string& first = names.leaving.empty() ? names.joining : names.leaving;
  const bool is_node = config.cluster.find(first) != nullptr || config.cluster.servers.empty();
  if (!is_node || !arguments.table.host.empty()) return change_servers(arguments, config, *members);
  return change_nodes(arguments, config, {names},
                      Patience(arguments.seconds.value_or(kNodeChangeSeconds)), *members);
}

int cancel_change(const ClusterArguments& arguments, const Config& config) {
  const Status cancelled = cancel_request(config, arguments.operation);
  if (!cancelled) return exit_status(cancelled);
  std::printf(arguments.json ? "{\"cancelled\":%llu}\n" : "operation %llu: cancelled\n",
              static_cast<unsigned long long>(arguments.operation));
  return 0;
}

void add_change_options(CLI::App& command, ClusterArguments& arguments, ChangeVerb verb) {
  // An unset variable in a script must not turn a replacement into a removal.
  const auto not_empty = [](const std::string& word) {
    return std::string(word.empty() ? "must not be empty" : "");
  };
  if (verb != ChangeVerb::kAdd) {
    command.add_option("old", arguments.names.leaving, "The server or node that leaves")
        ->required()
        ->check(not_empty);
    add_ignore_standbys_flag(command, arguments.ignores_standbys);
  }
  if (verb != ChangeVerb::kRemove) {
    command.add_option("new", arguments.names.joining, "The server or node that joins")
        ->required()
        ->check(not_empty);
    NewServer& table = arguments.table;
    CLI::Option* const host =
        command
            .add_option("--host", table.host, "First add the server to the file, with this host")
            ->check(not_empty);
    command.add_option("--client-host", table.client_host, "Where Redis clients reach it")
        ->needs(host);
    command.add_option("--device", table.device, "Its DPDK device")->needs(host);
  }
  if (verb == ChangeVerb::kAdd) {
    command
        .add_option("--group", arguments.group,
                    "A server of the group that it joins (default: the first group)")
        ->check(not_empty);
  }
  command.add_option("--operation", arguments.operation,
                     "An id of your choice for this change; repeating the command with it is safe");
  command.add_option("--seconds", arguments.seconds,
                     "How long to wait for the change (default: 600 for a server, 10 for a node)");
}

template <typename Run>
void set_callback(CLI::App* command, std::shared_ptr<ClusterArguments> arguments, int& status,
                  Run run) {
  add_config_option(*command, arguments->file);
  command->add_flag("--json", arguments->json, "Print JSON");
  command->callback([arguments, &status, run] {
    const Result<Config> config = load_config(arguments->file, ServiceNames::kAny);
    status = config ? run(*arguments, *config) : exit_status(config.error());
  });
}

}  // namespace

void add_cluster_command(CLI::App& app, int& status) {
  auto arguments = std::make_shared<ClusterArguments>();
  CLI::App* cluster = app.add_subcommand(
      "cluster", "Check the health of a cluster, change its members, upgrade or recover it");
  cluster->require_subcommand(1);
  CLI::App* show = cluster->add_subcommand(
      "status", "Send a test command through the cluster and show the state of every node");
  show->add_option("--operation", arguments->operation,
                   "Exit with status 0 if this membership change is done, and with 3 if not");
  show->add_flag(
      "--check", arguments->check,
      "Exit with status 4 if the cluster is degraded, with 5 if it executes no commands, and "
      "otherwise with 6 if its standbys could not take over");
  set_callback(show, arguments, status, show_status);
  add_wait_command(*cluster, status);
  const auto changer = [&](const char* name, const char* text, ChangeVerb verb) {
    CLI::App* command = cluster->add_subcommand(name, text);
    add_change_options(*command, *arguments, verb);
    set_callback(command, arguments, status, change_members);
  };
  changer("add", "Add a server, or a single acceptor or replica", ChangeVerb::kAdd);
  changer("remove", "Remove a server, or a single acceptor or replica", ChangeVerb::kRemove);
  changer("replace", "Replace a server, an acceptor or a replica", ChangeVerb::kReplace);
  CLI::App* cancel = cluster->add_subcommand("cancel", "Cancel a pending addition or replacement");
  cancel->add_option("operation", arguments->operation, "Its id, which `cluster status` shows")
      ->required();
  set_callback(cancel, arguments, status, cancel_change);
  add_split_command(*cluster, status);
  add_merge_command(*cluster, status);
  add_move_command(*cluster, status);
  add_upgrade_command(*cluster, status);
  add_recover_command(*cluster, status);
  add_promote_command(*cluster, status);
  add_keep_command(*cluster, status);
  add_tags_command(*cluster, status);
}

}  // namespace annulus::tools
