// `annulus cluster move`: has replicas take partitions over, by the steps of
// consensus/membership/partitions.h. It keeps nothing: typed again, it goes on from where the
// cluster is.
#include <CLI/CLI.hpp>
#include <charconv>
#include <cstdio>
#include <nlohmann/json.hpp>
#include <optional>

#include "consensus/membership/partitions.h"
#include "node/config/partitions.h"
#include "node/config/program_name.h"
#include "tools/cli/cluster/cluster_answers.h"
#include "tools/cli/cluster/cluster_report.h"
#include "tools/cli/cluster/cluster_report_text.h"
#include "tools/cli/cluster/member_changes.h"
#include "tools/cli/cluster/merge_plan.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

using consensus::PartitionMask;
using nlohmann::json;

struct MoveArguments {
  std::string file;
  std::string partitions;
  std::vector<std::string> to;
  double seconds = 600;
  bool json = false;
};

/// "2", or "2-3".
Result<PartitionMask> parse_partitions(const std::string& text, std::uint32_t count) {
  const char* const end = text.data() + text.size();
  std::uint32_t first = 0;
  std::from_chars_result read = std::from_chars(text.data(), end, first);
  std::uint32_t last = first;
  if (read.ec == std::errc{} && read.ptr != end && *read.ptr == '-') {
    read = std::from_chars(read.ptr + 1, end, last);
  }
  if (read.ec != std::errc{} || read.ptr != end || first > last || last >= count) {
    return Error{
        "'" + text +
        "' is not a partition of this cluster; give one number or a range FIRST-LAST, from 0 to " +
        std::to_string(count - 1)};
  }
  return PartitionMask{raw(consensus::first_partitions(last - first + 1)) << first};
}

/// Returns `name` itself unless that is a server with exactly one replica.
std::string replica_of_server(const ClusterConfig& cluster, const std::string& name) {
  std::vector<std::string> replicas;
  for (const NodeConfig& node : cluster.nodes) {
    const ServerConfig* const server = cluster.server_of(node.name);
    if (node.kind == NodeKind::kReplica && server != nullptr && server->name == name) {
      replicas.push_back(node.name);
    }
  }
  return replicas.size() == 1 ? replicas.front() : name;
}

class Move {
 public:
  Move(const MoveArguments& arguments, const Config& config)
      : arguments_(arguments), config_(config), patience_(arguments.seconds) {}

  /// Returns the exit status.
  int run() {
    if (const Status possible = read_arguments(); !possible) return exit_status(possible.error());
    do {
      if (const std::optional<int> status = step()) return *status;
    } while (patience_.wait());
    print_error("the move has not finished: " + told_ +
                ". Run the same command again to continue it");
    return kNotDone;
  }

 private:
  Status read_arguments() {
    if (partition_count(config_.cluster) == 1) {
      return Error{config_.path +
                   ": this cluster has a single partition. Give it more first; see \"Adding "
                   "partitions\" in the manual"};
    }
    const auto moved = parse_partitions(arguments_.partitions, partition_count(config_.cluster));
    if (!moved) return moved.error();
    moved_ = *moved;
    for (const std::string& name : arguments_.to) {
      const auto node = find_member(config_, replica_of_server(config_.cluster, name));
      if (!node) return node.error();
      if ((*node)->kind != NodeKind::kReplica)
        return Error{name + " is an acceptor; --to takes the names of servers or replicas"};
      if (takes(dataplane::to_string((*node)->address)))
        return Error{"--to names " + name + " twice"};
      takers_.push_back(**node);
      takers_.back().partitions = moved_;
    }
    return takers_.empty() ? Error{"--to names no replica"} : Status();
  }

  bool takes(const json& address) const {
    return std::ranges::any_of(takers_, [&](const NodeConfig& each) {
      return address == dataplane::to_string(each.address);
    });
  }

  static PartitionMask without(PartitionMask moved, PartitionMask group) {
    return PartitionMask{raw(group) & raw(consensus::kAllSlices) & ~raw(moved)};
  }

  /// Refuses a move before anything is changed for it.
  Status expect_possible(PartitionMask group) const {
    const std::string held = partitions_text(group);
    const bool any_stays = std::ranges::any_of(members_["replicas"], [&](const json& each) {
      return each["partitions"] == raw(group) && !takes(each["address"]);
    });
    if (group == moved_ && any_stays) {
      return Error{"partitions " + held +
                   " are all the partitions that their replicas hold. To move all of them, add the "
                   "new replicas with " +
                   program_name() + " cluster add, and then remove the old ones"};
    }
    if (group != moved_ && !is_run(without(moved_, group))) {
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
      const json* const member = member_at(node, members_);
      const bool of_group = member != nullptr && (*member)["partitions"] == raw(group);
      if (!of_group && !takes(dataplane::to_string(node.address))) continue;
      if (member != nullptr && !of_group) {
        return Error{
            node.name + " holds partitions " + partitions_text((*member)["partitions"]) +
            ", unlike the first replica in --to; list new replicas and replicas that hold " + held +
            ", or else all replicas of one neighbouring group"};
      }
      if (config_.cluster.durability == Durability::kDisk && node.directory.empty()) {
        return Error{config_.path + ": " + node.name +
                     " has no 'directory', but a move requires checkpoints on disk; set its "
                     "'directory' and restart it"};
      }
    }
    return {};
  }

  /// Does what is next, by how the cluster stands. The exit status, if nothing is.
  std::optional<int> step() {
    auto members = members_now(config_);
    if (!members)
      return told_.empty() ? exit_status(members.error()) : tell(members.error().message);
    members_ = std::move(members).value();
    if (const json* const first = member_at(takers_.front(), members_)) {
      const PartitionMask group = (*first)["partitions"];
      is_merge_ = is_merge_ || !intersects(group, moved_);
      if (is_merge_) return merge_step(group);
    }
    const auto group = group_for(config_, takers_.front(), members_);
    if (!group) return exit_status(group.error());
    if (const Status possible = expect_possible(*group); !possible)
      return exit_status(possible.error());
    const json report = make_report(config_, ask_cluster(config_));
    for (const json& refused : report["refusals"]) {
      for (const json& each : refused) {
        if (each["name"] != "") return tell("waiting: " + each["refusal"].get<std::string>());
      }
    }
    // Each change of replicas would call it off.
    if (another_moves(*group)) return wait_for_other_move();
    const json& nodes = report["nodes"];
    for (const json& node : nodes) {
      if (!takes(node["address"]) || node["member"].get<bool>()) continue;
      if (node["standing"] == "waits to be admitted") continue;
      return tell("waiting for " + node["name"].get<std::string>() + " to start with joins = true");
    }
    consensus::Change change{.operation = new_operation(), .kind = consensus::JoinKind::kReplica};
    bool begun = true;
    for (const NodeConfig& taker : takers_) {
      const json* const member = member_at(taker, members_);
      if (member == nullptr) return admit(taker, *group, change.operation);
      change.takers |= 1u << (*member)["index"].get<std::uint32_t>();
      begun = begun && (*member)["keeps"] == raw(moved_);
    }
    if (const std::string waits = awaited(nodes, *group); !waits.empty()) return tell(waits);
    if (*group == moved_) return done(report["partitions"]);
    tell(config_.cluster.durability == Durability::kDisk
             ? "all replicas have the state and are writing it to disk"
             : "all replicas have the state");
    if (begun) return {};
    change.verb = consensus::ChangeVerb::kMove;
    change.partitions = moved_;
    return ask(change);
  }

  /// The takers hold the partitions `group`, and are to hold the moved ones too.
  std::optional<int> merge_step(PartitionMask group) {
    const json report = make_report(config_, ask_cluster(config_));
    const json& nodes = report["nodes"];
    if (contains(group, moved_)) return done(report["partitions"]);
    if (members_.value("merge", json()) == json{{"givers", moved_}, {"takers", group}}) {
      std::string text = "loading partitions " + partitions_text(moved_);
      for (const json& node : nodes) {
        if (!node.contains("merge") || node["problems"].empty()) continue;
        text += "; " + node["problems"][0].get<std::string>();
      }
      return tell(text);
    }
    if (another_moves({})) return wait_for_other_move();
    const auto change = plan_merge(config_, takers_, moved_, members_, nodes);
    if (!change) return exit_status(change.error());
    for (const PartitionMask each : {group, moved_}) {
      if (const std::string waits = awaited(nodes, each); !waits.empty()) return tell(waits);
    }
    return ask(*change);
  }

  std::optional<int> wait_for_other_move() {
    return tell("waiting for another move to finish; see " + program_name() + " cluster status");
  }

  bool another_moves(PartitionMask group) const {
    return members_.contains("merge") ||
           std::ranges::any_of(members_["replicas"], [&](const json& each) {
             const std::uint64_t wanted =
                 takes(each["address"]) ? raw(moved_) : raw(without(moved_, group));
             return each["keeps"] != 0 && each["keeps"] != wanted;
           });
  }

  /// Whoever of the group does not execute just what that holds; empty: nobody.
  static std::string awaited(const json& nodes, PartitionMask group) {
    for (const json& node : nodes) {
      // Before the first split, all replicas are one group, and the report names no partitions.
      const bool is_unsplit = group == consensus::kAllPartitions;
      if (is_unsplit ? node["kind"] != "replica" || !node["member"].get<bool>()
                     : node.value("partitions", "") != partitions_text(group))
        continue;
      const std::string waits = "waiting for " + node["name"].get<std::string>();
      if (node["standing"] != "executes")
        return waits + " (" + node["standing"].get<std::string>() + ")";
      if (!is_unsplit && node["told"].value("partitions", PartitionMask{}) != group)
        return waits + " to drop its other partitions";
    }
    return "";
  }

  std::optional<int> admit(const NodeConfig& taker, PartitionMask group, std::uint64_t operation) {
    tell("adding " + taker.name + ", which copies partitions " + partitions_text(group));
    return ask({.operation = operation,
                .verb = consensus::ChangeVerb::kAdd,
                .kind = consensus::JoinKind::kReplica,
                .comes = {.endpoint = taker.address},
                .partitions = group});
  }

  std::optional<int> ask(const consensus::Change& change) {
    const int status = carry_out(config_, change, patience_, members_);
    return status == 0 ? std::nullopt : std::optional(status);
  }

  std::optional<int> tell(const std::string& text) {
    if (text != told_ && !arguments_.json) std::printf("%s\n", text.c_str());
    std::fflush(stdout);
    told_ = text;
    return {};
  }

  int done(const json& groups) {
    if (arguments_.json) std::printf("%s\n", json{{"members", members_}}.dump().c_str());
    tell("done");
    if (!arguments_.json) print_groups(groups);
    return 0;
  }

  const MoveArguments& arguments_;
  const Config& config_;
  const Patience patience_;
  PartitionMask moved_{};
  bool is_merge_ = false;
  std::vector<NodeConfig> takers_;
  json members_;
  std::string told_;  // last
};

}  // namespace

void add_move_command(CLI::App& cluster, int& status) {
  auto arguments = std::make_shared<MoveArguments>();
  CLI::App* move = cluster.add_subcommand(
      "move", "Move partitions to new replicas, or merge two groups of replicas");
  move->add_option("partitions", arguments->partitions, "One partition (3) or a range (2-3)")
      ->required();
  move->add_option(
          "--to", arguments->to,
          "The servers or replicas that take the partitions: new ones that run with joins = true, "
          "some that hold them now, or all that hold the neighbouring partitions. List at "
          "least two for fault tolerance")
      ->delimiter(',')
      ->required();
  add_config_option(*move, arguments->file);
  move->add_option("--seconds", arguments->seconds, "Seconds to wait for the move to finish")
      ->capture_default_str();
  move->add_flag("--json", arguments->json, "Print JSON");
  move->callback([arguments, &status] {
    const Result<Config> config = load_config(arguments->file, ServiceNames::kAny);
    status = config ? Move(*arguments, *config).run() : exit_status(config.error());
  });
}

}  // namespace annulus::tools
