// `annulus cluster`: checks the health of a cluster, and changes its members.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>
#include <nlohmann/json.hpp>

#include "node/config.h"
#include "node/config/partitions.h"
#include "tools/cli/cluster/cluster_answers.h"
#include "tools/cli/cluster/cluster_report.h"
#include "tools/cli/cluster/cluster_report_text.h"
#include "tools/cli/cluster/member_changes.h"
#include "tools/cli/cluster/upgrade_command.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"
#include "tools/cli/telemetry/telemetry.h"

namespace annulus::tools {
namespace {

using consensus::Change;
using consensus::ChangeVerb;
using nlohmann::json;

// Exit statuses, for scripts.
constexpr int kUnanswered = 1;

struct ClusterArguments {
  std::string file;
  std::string node;  // who comes, or goes
  std::string instead;
  std::uint64_t operation = 0;
  double seconds = 10;
  bool json = false;
  bool check = false;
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
  const json report = current_report(config);
  const json& nodes = report["nodes"];
  const bool answered = std::any_of(nodes.begin(), nodes.end(), [](const json& node) {
    return node["kind"] == "acceptor" && !node["told"].is_null();
  });
  const bool nothing_known =
      std::ranges::all_of(nodes, [](const json& node) { return node["standing"] == "unknown"; });
  if (arguments.json) {
    std::printf("%s\n", report.dump().c_str());
  } else if (!nothing_known) {
    print_report(report);
    std::printf("%s\n", versions_line(config, report).c_str());
  }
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
    const auto& done = report["members"]["operations"];
    const bool found = std::find(done.begin(), done.end(), arguments.operation) != done.end();
    if (!arguments.json) {
      std::printf("operation %llu: %s\n", static_cast<unsigned long long>(arguments.operation),
                  found ? "done" : "not done, or older than the last eight operations");
    }
    if (!found) return kNotDone;
  }
  if (!arguments.check || report["healthy"].get<bool>()) return 0;
  return unhealthy_exit_status(report);
}

/// Once logs do not reach back to the start, a replica's disk may have the only state. Another one
/// has to have it, or to be about to: for that the coordinator waits by itself.
Status expect_other_disk(const Config& config, const NodeConfig& goes, const json& report) {
  if (config.cluster.durability != Durability::kDisk) return {};
  if (report.value("floor", std::uint64_t{0}) == raw(consensus::kFirstInstance)) return {};
  const json& nodes = report["nodes"];
  const auto own = std::find_if(nodes.begin(), nodes.end(),
                                [&](const json& node) { return node["name"] == goes.name; });
  const auto partitions = [](const json& node) { return node.value("partitions", ""); };
  bool runs = false;
  bool writes = false;
  for (const json& node : nodes) {
    if (node["kind"] != "replica") continue;
    if (own != nodes.end() && partitions(node) != partitions(*own)) continue;
    const bool has = node["standing"] == "executes" || node["standing"] == "catches up";
    runs |= has;
    if (node["name"] == goes.name || (!has && node["standing"] != "recovers")) continue;
    const NodeConfig* const listed = config.cluster.find(node["name"].get<std::string>());
    const bool diskless = listed != nullptr && listed->directory.empty();
    writes |= !diskless && !node["told"].contains("cannot_write");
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
                    const json& best) {
  if (goes.kind != NodeKind::kReplica || change.verb == ChangeVerb::kAdd) return {};
  const bool divided = config.cluster.partitions > 1;
  if (!divided && config.cluster.durability != Durability::kDisk) return {};
  const json report = make_report(config, ask_cluster(config));
  if (!divided) return expect_other_disk(config, goes, report);
  const std::string held = partitions_text((*member_at(goes, best))["partitions"]);
  if (change.verb == ChangeVerb::kReplace && partitions_text(change.partitions) != held) {
    return Error{goes.name + " holds partitions " + held +
                 "; give its replacement the same 'partitions'"};
  }
  for (const json& node : report["nodes"]) {
    const bool like = node["name"] != goes.name && node.value("partitions", "") == held;
    if (like && node["standing"] == "executes") return expect_other_disk(config, goes, report);
  }
  return Error{goes.name + " cannot be removed: no other replica executes partitions " + held +
               ". Start one, or add one, and wait until " + program_name() +
               " cluster status says that it executes"};
}

Result<Change> make_change(const ClusterArguments& arguments, const Config& config, ChangeVerb verb,
                           const json& best) {
  const auto node = find_member(config, arguments.node);
  if (!node) return node.error();
  Change change;
  change.verb = verb;
  change.kind = (*node)->kind == NodeKind::kAcceptor ? consensus::JoinKind::kAcceptor
                                                     : consensus::JoinKind::kReplica;
  change.operation = arguments.operation != 0 ? arguments.operation : new_operation();
  if (verb != ChangeVerb::kAdd) {
    const json* const member = member_at(**node, best);
    if (member == nullptr) {
      return Error{arguments.node + ", at " + dataplane::to_string((*node)->address) +
                   ", is not a member; see " + program_name() + " cluster status"};
    }
    change.member = consensus::NodeId{(*member)["id"].get<std::uint32_t>()};
  }
  const NodeConfig* comes = *node;
  if (verb == ChangeVerb::kReplace) {
    const auto other = find_member(config, arguments.instead);
    if (!other) return other.error();
    if ((*other)->kind != (*node)->kind) {
      return Error{arguments.instead + " is " + with_article((*other)->kind) + ", " +
                   arguments.node + " " + with_article((*node)->kind)};
    }
    comes = *other;
  }
  change.comes.endpoint = comes->address;
  if (verb != ChangeVerb::kRemove) {
    const auto group = group_for(config, *comes, best);
    if (!group) return group.error();
    change.partitions = *group;
  }
  if (const Status spare = expect_spare(config, **node, change, best); !spare) return spare.error();
  return change;
}

int change_members(const ClusterArguments& arguments, const Config& config, ChangeVerb verb) {
  const auto best = members_now(config);
  if (!best) return exit_status(best.error());
  const auto change = make_change(arguments, config, verb, *best);
  if (!change) return exit_status(change.error());
  json now;
  if (const int status = carry_out(config, *change, Patience(arguments.seconds), now)) {
    return status;
  }
  const auto number = static_cast<unsigned long long>(change->operation);
  if (arguments.json) {
    std::printf("%s\n", json{{"operation", number}, {"members", now}}.dump().c_str());
  } else {
    std::printf("operation %llu: done, configuration %u in force from instance %llu\n", number,
                now["epoch"].get<unsigned>(), now["from"].get<unsigned long long>());
  }
  return 0;
}

template <typename Run>
void set_callback(CLI::App* command, std::shared_ptr<ClusterArguments> arguments, int& status,
                  Run run) {
  command->add_option("--config", arguments->file, "Configuration file")->required();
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
      "Exit with status 4 if the cluster is degraded, and with 5 if it executes no commands");
  set_callback(show, arguments, status, show_status);
  add_wait_command(*cluster, status);
  const auto changer = [&](const char* name, const char* text, ChangeVerb verb) {
    CLI::App* command = cluster->add_subcommand(name, text);
    command->add_option("node", arguments->node, "Name of the node in the configuration file")
        ->required();
    if (verb == ChangeVerb::kReplace) {
      command->add_option("by", arguments->instead, "Name of the node that replaces it")
          ->required();
    }
    command->add_option(
        "--operation", arguments->operation,
        "An id of your choice for this change; repeating the command with it is safe");
    command->add_option("--seconds", arguments->seconds, "How many seconds to wait for the change")
        ->capture_default_str();
    set_callback(command, arguments, status,
                 [verb](const ClusterArguments& given, const Config& config) {
                   return change_members(given, config, verb);
                 });
  };
  changer("add", "Add a running acceptor or replica that has joins = true", ChangeVerb::kAdd);
  changer("remove", "Remove an acceptor or a replica", ChangeVerb::kRemove);
  changer("replace", "Replace an acceptor or a replica with another one", ChangeVerb::kReplace);
  add_move_command(*cluster, status);
  add_upgrade_command(*cluster, status);
  add_recover_command(*cluster, status);
}

}  // namespace annulus::tools
